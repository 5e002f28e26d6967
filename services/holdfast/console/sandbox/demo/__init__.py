"""`holdfast demo`: a real cluster, real failures, counted from outside and explained.

`story` has the steps; `stage` runs them on this machine, `compose_stage` in containers. The story
does only what a person could: it kills processes, and it runs `holdfast`.
"""
