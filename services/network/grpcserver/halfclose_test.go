package grpcserver

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// lateCloser is a call whose client sends an empty request, and its half-close after a delay.
type lateCloser struct {
	grpc.ServerStream
	delay      time.Duration
	asked      bool
	answeredAt time.Time
}

func (*lateCloser) Context() context.Context { return context.Background() }

func (c *lateCloser) RecvMsg(any) error {
	if !c.asked {
		c.asked = true
		return nil
	}
	time.Sleep(c.delay)
	return io.EOF
}

func (c *lateCloser) SendMsg(any) error {
	c.answeredAt = time.Now()
	return nil
}

func TestOnlyTheStatusWaitsForALateHalfClose(t *testing.T) {
	for _, delay := range []time.Duration{0, 50 * time.Millisecond, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			call, began := &lateCloser{delay: delay}, time.Now()
			require.NoError(t, serveUnary(healthpb.Health_ServiceDesc.Methods[0].Handler, health.NewServer(), call))
			require.Equal(t, began, call.answeredAt)
			require.Equal(t, min(delay, halfCloseWait), time.Since(began))
			time.Sleep(delay) // lets RecvMsg return
		})
	}
}
