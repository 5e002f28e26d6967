"""Images of a group's volumes: a manifest, a sparse raw file for each volume, and checksums.

`archive` keeps these files in a tar stream, `folder` in a folder. Everything here blocks.
"""
