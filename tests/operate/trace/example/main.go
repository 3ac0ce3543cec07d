// Command example puts and gets one key inside a span of its own, and prints the ID of the trace.
// Holdfast's spans for the two calls become children of that span. docs/tracing.md has the manual.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

func main() {
	endpoint := flag.String("endpoint", "127.0.0.1:2379", "client address of Holdfast")
	collector := flag.String("collector", "http://127.0.0.1:4317", "URL of the OTLP/gRPC receiver")
	key := flag.String("key", "/orders/42", "key to put and get")
	flag.Parse()
	if err := run(*endpoint, *collector, *key); err != nil {
		log.Fatal(err)
	}
}

func run(endpoint, collector, key string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	exporter, err := otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(collector))
	if err != nil {
		return err
	}
	service := resource.NewSchemaless(attribute.String("service.name", "example"))
	provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(service))
	defer func() { err = errors.Join(err, provider.Shutdown(ctx)) }() // exports the span

	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint},
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(propagate)},
	})
	if err != nil {
		return err
	}
	defer client.Close()

	traced, span := provider.Tracer("example").Start(ctx, "checkout")
	defer span.End()
	fmt.Println(span.SpanContext().TraceID())
	if _, err := client.Put(traced, key, "paid"); err != nil {
		return err
	}
	_, err = client.Get(traced, key)
	return err
}

// propagate sends the trace context of each call in its metadata.
func propagate(
	ctx context.Context, method string, request, response any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)
	for name, value := range headers {
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	return invoke(ctx, method, request, response, conn, options...)
}
