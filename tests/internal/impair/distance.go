package impair

import (
	"bytes"
	"net"
	"time"
)

// Distant returns a listener on 127.0.0.1 that relays connections to target, with the delay in each direction.
// A relayed connection lasts until either side closes it.
func Distant(target string, delay time.Duration) (*net.TCPListener, error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", target)
			if err != nil {
				_ = near.Close()
				continue
			}
			go carry(near, far, delay)
			go carry(far, near, delay)
		}
	}()
	return listener, nil
}

// carry copies data with a delay, and closes to when from ends. It stops reading while its queue is full.
func carry(from, to net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	queue := make(chan chunk, 1024)
	defer close(queue)
	go func() {
		defer to.Close()
		for c := range queue {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.data) // the opposite direction sees the failure too
		}
	}()
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		queue <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
	}
}
