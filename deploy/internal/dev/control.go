package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/deploy/internal/control"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
)

const verbKill, verbStart = "kill", "start"

// request is what `dev kill` or `dev start` sends to the guard, as JSON.
type request struct {
	Verb, Name string
	Wipe       bool
}

// serveControl answers requests, on a socket for each client port, until stop is called.
func (c *cluster) serveControl(ctx context.Context) (stop func()) {
	var listeners []net.Listener
	for _, m := range c.members {
		l, err := control.Listen(ctx, controlAddress(strconv.Itoa(m.Client)))
		if err != nil {
			fmt.Fprintf(c.out, "holdfast: `dev kill` and `dev start` will not work: %v\n", err)
			break
		}
		listeners = append(listeners, l)
		go control.Serve(ctx, l, c.answer)
	}
	return func() {
		for _, l := range listeners {
			_ = l.Close()
		}
	}
}

// answer kills or starts a member, and returns the text for the user.
func (c *cluster) answer(ctx context.Context, conn net.Conn, line string) (string, error) {
	if !mayControl(conn) {
		return "", errors.New("that cluster belongs to another user")
	}
	var r request
	if err := json.Unmarshal([]byte(line), &r); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, timing.Model{}.Of(startTimeout))
	defer cancel()
	verb, name, wipe := r.Verb, r.Name, r.Wipe
	if verb == verbStart {
		c.starting.Lock()
		defer c.starting.Unlock()
	}
	all := c.runner.Processes()
	i := slices.IndexFunc(all, func(p runner.Status) bool { return p.Name == name })
	running := len(slices.DeleteFunc(slices.Clone(all), func(p runner.Status) bool { return !p.Running }))
	quorum := len(all)/2 + 1
	switch {
	case i < 0:
		return "", fmt.Errorf("there is no member %q: the members are m1 to m%d", name, len(all))
	case verb == verbKill:
		return fmt.Sprintf("killed %s, pid %d", name, all[i].PID), c.runner.Kill(ctx, name, os.Kill)
	case all[i].Running:
		return "", fmt.Errorf("%s is already running, pid %d", name, all[i].PID)
	case wipe && running < quorum:
		return "", fmt.Errorf("only a majority can replace %s: start the other members first", name)
	case wipe:
		if err := os.RemoveAll(c.dataDir(name)); err != nil {
			return "", err
		}
	}
	if running+1 < quorum {
		pid, err := c.runner.StartAgain(expired(ctx), name)
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		return fmt.Sprintf("%s pid %d is waiting for a majority", name, pid), err
	}
	pid, err := c.runner.StartAgain(ctx, name)
	return fmt.Sprintf("%s pid %d is ready", name, pid), err
}

// ask runs `dev kill` or `dev start`. The first endpoint identifies the cluster.
func (o *options) ask(ctx context.Context, r request, stdout io.Writer) error {
	line, _ := json.Marshal(r) // it cannot fail for this type
	first, _, _ := strings.Cut(o.endpoints, ",")
	text, err := "", control.ErrNoCluster
	if ip, port, _ := net.SplitHostPort(config.DialAddress(first)); ip == loopback || ip == "localhost" {
		text, err = control.Ask(ctx, controlAddress(port), string(line))
	}
	if errors.Is(err, control.ErrNoCluster) {
		return fmt.Errorf("no `holdfast dev` with several members serves %q: "+
			"set --endpoints to an address that it has printed", config.Redact(first))
	}
	if err == nil {
		_, err = fmt.Fprintln(stdout, text)
	}
	return err
}
