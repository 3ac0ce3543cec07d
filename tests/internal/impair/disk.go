package impair

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Disk delays the fsync and fdatasync calls of the processes that it wraps.
type Disk struct {
	self     string
	listener *net.UnixListener
	running  sync.WaitGroup

	delay, oneIn, syncs atomic.Int64
}

// NewDisk returns a Disk that adds no delay yet. It creates a Unix socket at the path.
func NewDisk(socket string) (*Disk, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	d := &Disk{self: self, listener: listener}
	d.Slow(0, 1)
	d.running.Go(func() {
		for {
			conn, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			d.running.Go(func() { d.supervise(conn) })
		}
	})
	return d, nil
}

// Wrap returns a command line that runs the program, under the same PID, with its syncs on this Disk.
func (d *Disk) Wrap(path string, args []string) (string, []string) {
	return d.self, append([]string{launchCommand, d.listener.Addr().String(), path}, args...)
}

// Slow adds the delay to one sync in every oneIn.
func (d *Disk) Slow(delay time.Duration, oneIn int64) {
	d.oneIn.Store(oneIn)
	d.delay.Store(int64(delay))
}

func (d *Disk) nextDelay() time.Duration {
	if d.syncs.Add(1)%d.oneIn.Load() != 0 {
		return 0
	}
	return time.Duration(d.delay.Load())
}

// Close waits for the wrapped processes to end.
func (d *Disk) Close() error {
	defer d.running.Wait()
	return d.listener.Close()
}
