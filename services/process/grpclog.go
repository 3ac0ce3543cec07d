package process

import (
	"io"
	"log/slog"
	"regexp"

	"google.golang.org/grpc/grpclog"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// newGRPCLogger returns a logger that writes gRPC's errors to w.
func newGRPCLogger(w io.Writer) grpclog.LoggerV2 {
	lines := slog.NewLogLogger(logging.New(w, slog.LevelError, "grpc").Handler(), slog.LevelError)
	return grpclog.NewLoggerV2(io.Discard, io.Discard, withoutGateway{lines.Writer()})
}

// gatewayError matches an error that lacks the "[component]" with which gRPC begins its own.
var gatewayError = regexp.MustCompile(`^[0-9/: ]*ERROR: [^\[]`)

// withoutGateway drops the errors of grpc-gateway, which shares gRPC's logger. It logs one for each request
// with a header that it ignores, and for each client that hangs up early.
type withoutGateway struct{ io.Writer }

func (w withoutGateway) Write(line []byte) (int, error) {
	if gatewayError.Match(line) {
		return len(line), nil
	}
	return w.Writer.Write(line)
}
