  web:
    <<: *holdfast
    cpu_shares: 512
    command: ["holdfast.web"]
