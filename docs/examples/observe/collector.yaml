# OpenTelemetry's collector: traces go on to Jaeger, and Prometheus fetches the metrics.
receivers:
  otlp:
    protocols:
      http:
        endpoint: 0.0.0.0:4318

exporters:
  otlp_http:
    endpoint: http://jaeger:4318
  prometheus:
    endpoint: 0.0.0.0:8889
    # The dashboard and the alerts select by resource attributes, such as the cluster's name.
    resource_to_telemetry_conversion:
      enabled: true
    # A lost host's last values are repeated for this long. Services send every 10 s.
    metric_expiration: 30s

service:
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [otlp_http]
    metrics:
      receivers: [otlp]
      exporters: [prometheus]
