package telemetry

import (
	"os"
	"slices"
	"strings"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
)

// qualifiedMethods reports whether the attribute rpc.method is "service/method", as in OpenTelemetry's
// current semantic conventions, instead of the bare method name of the older ones. It is the only attribute
// that both define, so the new form requires OTEL_SEMCONV_STABILITY_OPT_IN.
var qualifiedMethods = sync.OnceValue(func() bool {
	return slices.ContainsFunc(strings.Split(os.Getenv("OTEL_SEMCONV_STABILITY_OPT_IN"), ","), func(category string) bool {
		return strings.TrimSuffix(strings.TrimSpace(category), "/dup") == "rpc"
	})
})

// RPCAttributes returns the span attributes of a gRPC call, in the current semantic conventions and in the
// older ones. name is "service/method", or empty for a call without a method of its own.
func RPCAttributes(name string) []attribute.KeyValue {
	attrs := []attribute.KeyValue{attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.system", "grpc")}
	service, method, ok := strings.Cut(name, "/")
	if !ok {
		return attrs
	}
	if qualifiedMethods() {
		method = name
	}
	return append(attrs, attribute.String("rpc.service", service), attribute.String("rpc.method", method))
}

// RPCStatusAttributes returns the span attributes for the outcome of a gRPC call, in both conventions.
func RPCStatusAttributes(status codes.Code) []attribute.KeyValue {
	name := code.Code(status).String()
	attrs := []attribute.KeyValue{attribute.String("rpc.response.status_code", name), attribute.Int("rpc.grpc.status_code", int(status))}
	if status != codes.OK {
		attrs = append(attrs, attribute.String("error.type", name))
	}
	return attrs
}
