"""Running the groups: an actor for each, which carries out the effects of its core."""
