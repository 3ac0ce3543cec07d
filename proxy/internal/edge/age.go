package edge

import (
	"math/rand/v2"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/startgate"
)

// Age limits how long a client starts calls on one connection.
//
// gRPC's own limit closes a connection one second after it has written the last response. Buffers may still hold
// megabytes then, which a slow client loses. So the proxy only sends a GOAWAY frame, and the client closes the
// connection when its calls have ended.
type Age struct {
	// Max is the age, with 10% jitter, at which a client is asked to reconnect. 0 means never.
	Max time.Duration
	// Grace is the time after that at which the connection is closed. 0 means never.
	Grace time.Duration
}

// start applies the limits to a new connection, until stop is called.
func (a Age) start(conn *startgate.Conn) (stop func()) {
	if a.Max == 0 {
		return func() {}
	}
	least := a.Max - a.Max/10
	age := max(least, least+rand.N(a.Max/5+1)) // the sum may overflow
	timers := []*time.Timer{time.AfterFunc(age, conn.DrainNow)}
	if closeAt := age + a.Grace; closeAt > age { // neither without a grace, nor if the sum overflows
		timers = append(timers, time.AfterFunc(closeAt, func() { _ = conn.Close() }))
	}
	return func() {
		for _, timer := range timers {
			timer.Stop()
		}
	}
}
