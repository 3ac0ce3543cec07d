package relay

import (
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func (c *client) echoes(t *testing.T) {
	t.Helper()
	c.say(t, "ping")
	require.Equal(t, "ping", hear(t, c.lines))
}

func TestFaultSelectsConnections(t *testing.T) {
	for name, c := range map[string]struct {
		fault              Fault
		established, later bool // which are held
	}{
		"dialler":       {Fault{From: "a", To: "b"}, true, true},
		"any dialler":   {Fault{To: "b"}, true, true},
		"other dialler": {Fault{From: "c", To: "b"}, false, false},
		"reverse":       {Fault{From: "b", To: "a"}, false, false},
		"mutual":        {Fault{To: "a", Mutual: true}, true, true},
		"new":           {Fault{To: "b", OnlyNew: true}, false, true},
		"established":   {Fault{To: "b", OnlyEstablished: true}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, port, _ := start(t, "a")
			established := dial(t, port)
			established.echoes(t)
			c.fault.Mode = Held
			end := n.Inject(c.fault)
			var waiting []*client
			for conn, held := range map[*client]bool{established: c.established, dial(t, port): c.later} {
				if !held {
					conn.echoes(t)
					continue
				}
				conn.say(t, "held")
				silent(t, conn.lines)
				waiting = append(waiting, conn)
			}
			end()
			for _, conn := range waiting {
				require.Equal(t, "held", hear(t, conn.lines))
			}
			require.Equal(t, []Link{{"a", "b"}}, n.Dialled())
		})
	}
}

func TestFaultsAddUp(t *testing.T) {
	const delay = 20 * time.Millisecond
	n, port, right := start(t, "a")
	address, wrong := echo(t)
	n.Inject(Fault{To: "b", Target: address})
	n.Inject(Fault{To: "b", Delay: delay})
	c := dial(t, port)
	c.echoes(t)
	hear(t, wrong)
	begun := time.Now()
	c.echoes(t)
	require.GreaterOrEqual(t, time.Since(begun), 2*delay)

	n.Inject(Fault{To: "b", Mode: Refused})
	require.Empty(t, hear(t, c.lines), "the connection is closed")
	n.Heal()
	dial(t, port).echoes(t)
	hear(t, right)
}

func TestDistance(t *testing.T) {
	const distance, lines = 100 * time.Millisecond, 90
	n, port, _ := start(t, "a")
	n.Inject(Fault{To: "b", Distance: distance})
	c := dial(t, port)
	begun := time.Now()
	for i := range lines {
		c.say(t, strconv.Itoa(i))
	}
	closeWrite(c.Conn)
	for i := range lines {
		require.Equal(t, strconv.Itoa(i), hear(t, c.lines))
		require.GreaterOrEqual(t, time.Since(begun), 2*distance)
	}
	require.Empty(t, hear(t, c.lines), "the end arrives after the data")
}

// A reader that was delayed gets its backlog at once, also over a distance.
func TestArrivedPacketsAreReadTogether(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		n := &Network{}
		source, sender := io.Pipe()
		far, buffer := n.distant(source, time.Second), make([]byte, 16)
		for _, packet := range []string{"a", "b", "c"} {
			_, err := sender.Write([]byte(packet))
			require.NoError(t, err)
			time.Sleep(400 * time.Millisecond)
		}
		time.Sleep(300 * time.Millisecond)
		require.NoError(t, sender.Close())
		for _, want := range []string{"ab", "c"} {
			count, err := far.Read(buffer)
			require.NoError(t, err)
			require.Equal(t, want, string(buffer[:count]))
		}
		_, err := far.Read(buffer)
		require.ErrorIs(t, err, io.EOF)
		require.NoError(t, far.Close())
	})
}

func TestConnectionsShareTheBandwidth(t *testing.T) {
	const rate, connections = 200_000, 4
	line := strings.Repeat("x", rate/10)
	n, port, _ := start(t, "a")
	n.Inject(Fault{To: "b", BytesPerSecond: rate})
	begun := time.Now()
	var clients []*client
	for range connections {
		clients = append(clients, dial(t, port))
		clients[len(clients)-1].say(t, line)
	}
	for _, c := range clients {
		require.Equal(t, line, hear(t, c.lines))
	}
	require.GreaterOrEqual(t, time.Since(begun), connections*time.Second/10)
	require.EqualValues(t, connections*(len(line)+1), n.Received("a"))
}
