"""`holdfast doctor` and `holdfast report`: collecting evidence, judging it, and packing it."""
