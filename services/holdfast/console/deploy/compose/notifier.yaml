  notifier:
    <<: *holdfast
    command: ["holdfast.notifier"]
