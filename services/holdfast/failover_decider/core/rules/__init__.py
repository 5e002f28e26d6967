"""The rules: pure functions from the state to a verdict. `holdfast.rules` lists their names."""
