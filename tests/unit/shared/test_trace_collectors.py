"""Where traces and metrics go, by the cluster file and by variables."""

from holdfast.telemetry.collectors import collectors


def test_the_variables_of_one_signal_go_before_all_others() -> None:
    name = "OTEL_EXPORTER_OTLP_"
    assert not collectors(None, {})
    general = {f"{name}ENDPOINT": "http://c:4318/"}
    assert collectors(None, general).traces == "http://c:4318/v1/traces"
    assert collectors("http://file:1", general).metrics == "http://file:1/v1/metrics"
    one = collectors("http://file:1", {f"{name}TRACES_ENDPOINT": "http://t:9/own"})
    assert (one.traces, one.metrics) == ("http://t:9/own", "http://file:1/v1/metrics")
    only = collectors(None, {f"{name}METRICS_ENDPOINT": "http://m:9/x"})
    assert (only.traces, only.metrics) == (None, "http://m:9/x")


def test_a_protocol_that_is_not_spoken_is_named_with_the_cure() -> None:
    name = "OTEL_EXPORTER_OTLP_"
    grpc = collectors("http://c:4317", {f"{name}PROTOCOL": "grpc"})
    assert not grpc
    assert len(grpc.refused) == 2
    assert "4318" in grpc.refused[0]
    mixed = {f"{name}PROTOCOL": "grpc", f"{name}TRACES_PROTOCOL": "http/protobuf"}
    assert collectors("http://c:4318", mixed).traces == "http://c:4318/v1/traces"


def test_a_signal_can_be_turned_off_and_another_exporter_is_refused() -> None:
    assert not collectors("http://c:4318", {"OTEL_SDK_DISABLED": "true"})
    one = collectors("http://c:4318", {"OTEL_METRICS_EXPORTER": "none"})
    assert (one.traces, one.metrics, one.refused) == ("http://c:4318/v1/traces", None, ())
    other = collectors("http://c:4318", {"OTEL_TRACES_EXPORTER": "zipkin"})
    assert other.traces is None
    assert "OTEL_TRACES_EXPORTER=otlp" in other.refused[0]
    both = {"OTEL_TRACES_EXPORTER": "otlp,console", "OTEL_METRICS_EXPORTER": "otlp"}
    assert collectors("http://c:4318", both) == collectors("http://c:4318", {})
