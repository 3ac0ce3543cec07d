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
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/host"
	"github.com/holdfastdb/holdfast/services/timing"
)

const verbKill, verbStart = "kill", "start"

// request is what `dev kill` or `dev start` sends to the guard, which has a Unix socket for each client port.
type request struct {
	Verb, Name string
	Wipe       bool
}

type reply struct{ Text, Error string }

// serveControl answers requests until stop is called.
func (c *cluster) serveControl(ctx context.Context) (stop func()) {
	var listeners []net.Listener
	for _, m := range c.members {
		l, err := host.Current().Listen(&net.ListenConfig{}, ctx, "unix", controlAddress(strconv.Itoa(m.Client)))
		if err != nil {
			fmt.Fprintf(c.out, "holdfast: `dev kill` and `dev start` will not work: %v\n", err)
			break
		}
		listeners = append(listeners, l)
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go c.answer(ctx, conn)
			}
		}()
	}
	return func() {
		for _, l := range listeners {
			_ = l.Close()
		}
	}
}

func (c *cluster) answer(ctx context.Context, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, timing.Model{}.Of(startTimeout))
	defer cancel()
	var r request
	if json.NewDecoder(conn).Decode(&r) != nil {
		return
	}
	text, err := "", errors.New("that cluster belongs to another user")
	if mayControl(conn) {
		text, err = c.control(ctx, r)
	}
	result := reply{Text: text}
	if err != nil {
		result = reply{Error: err.Error()}
	}
	_ = json.NewEncoder(conn).Encode(result) // fails only if the client is gone
}

// control kills or starts a member, and returns the text for the user.
func (c *cluster) control(ctx context.Context, r request) (string, error) {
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

// dialControl connects to the guard of the cluster that has the endpoint.
func dialControl(ctx context.Context, endpoint string) (net.Conn, error) {
	name, port, _ := net.SplitHostPort(config.DialAddress(endpoint))
	if name == loopback || name == "localhost" {
		if conn, err := host.Current().Dial(ctx, "unix", controlAddress(port)); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("no `holdfast dev` with several members serves %q: "+
		"set --endpoints to an address that it has printed", config.Redact(endpoint))
}

// ask runs `dev kill` or `dev start`. The first endpoint identifies the cluster.
func (o *options) ask(ctx context.Context, r request, stdout io.Writer) error {
	first, _, _ := strings.Cut(o.endpoints, ",")
	conn, err := dialControl(ctx, first)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var result reply
	if err := errors.Join(json.NewEncoder(conn).Encode(r), json.NewDecoder(conn).Decode(&result)); err != nil {
		return fmt.Errorf("no answer from holdfast dev: %w", err)
	}
	if result.Error != "" {
		return errors.New(result.Error)
	}
	_, err = fmt.Fprintln(stdout, result.Text)
	return err
}
