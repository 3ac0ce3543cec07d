# Jaeger in one process: it receives OTLP, keeps the newest traces in memory, and serves the query
# API and UI on port 16686.
service:
  extensions: [jaeger_storage, jaeger_query, healthcheckv2]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [batch]
      exporters: [jaeger_storage_exporter]
  telemetry:
    resource:
      service.name: jaeger
    metrics:
      level: normal
      readers:
        - pull:
            exporter:
              prometheus: {host: 0.0.0.0, port: 8888}
    logs:
      level: warn

extensions:
  jaeger_query:
    storage: {traces: newest}
  jaeger_storage:
    backends:
      newest:
        memory: {max_traces: 20000}
  healthcheckv2:
    use_v2: true
    http: {endpoint: 0.0.0.0:13133}

receivers:
  otlp:
    protocols:
      grpc: {endpoint: 0.0.0.0:4317}
      http: {endpoint: 0.0.0.0:4318}

processors:
  batch: {}

exporters:
  jaeger_storage_exporter:
    trace_storage: newest
