"""What MkDocs needs beside mkdocs.yml to build the manual: `make docs`."""
