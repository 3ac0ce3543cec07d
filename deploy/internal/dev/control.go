package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/host"
	"github.com/holdfastdb/holdfast/services/timing"
)

// `dev kill` and `dev start` ask the dev process over HTTP, on a Unix socket in its private directory.
// They find it by the cluster's endpoints, which are in a file beside the socket.
const (
	verbKill, verbStart       = "kill", "start"
	socketFile, endpointsFile = "socket", "endpoints"
)

// controlLine returns a command line for this cluster.
func (c *cluster) controlLine(verb, name string) string {
	return fmt.Sprintf("%s dev %s %s --endpoints %s", program(), verb, name, address(loopback, c.members[0].client))
}

func (c *cluster) serveControl(ctx context.Context) (stop func(), _ error) {
	if err := os.WriteFile(filepath.Join(c.dir, endpointsFile), []byte(c.endpoints()), 0o600); err != nil {
		return nil, err
	}
	l, err := host.Current().Listen(&net.ListenConfig{}, ctx, "unix", filepath.Join(c.dir, socketFile))
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: http.HandlerFunc(c.answer), ReadHeaderTimeout: timing.Model{}.Of(startTimeout)}
	go func() { _ = server.Serve(l) }()
	return func() { _ = server.Close() }, nil
}

func (c *cluster) answer(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), timing.Model{}.Of(startTimeout))
	defer cancel()
	reply, err := c.control(ctx, r.FormValue("verb"), r.FormValue("name"), r.FormValue("wipe") == "true")
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_, _ = io.WriteString(w, reply+"\n")
}

// control kills or starts a member, and returns the text for the user.
func (c *cluster) control(ctx context.Context, verb, name string, wipe bool) (string, error) {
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

// firstEndpoint returns the address that identifies the cluster.
func (o *options) firstEndpoint() string {
	var first string
	for _, variable := range o.env {
		if list, ok := strings.CutPrefix(variable, endpointsVariable+"="); ok {
			first, _, _ = strings.Cut(list, ",")
		}
	}
	if len(o.endpoints) > 0 {
		first = o.endpoints[0]
	}
	if first == "" {
		return address(loopback, clientPortDefault)
	}
	return strings.Replace(config.DialAddress(first), "localhost:", loopback+":", 1)
}

// dialControl connects to the dev process of the cluster that has the endpoint.
func dialControl(ctx context.Context, endpoint string) (net.Conn, error) {
	entries, _ := os.ReadDir(tempParent()) // an unreadable directory has no cluster
	for _, entry := range entries {
		if ours, _ := filepath.Match(dirPattern, entry.Name()); !ours {
			continue
		}
		dir := filepath.Join(tempParent(), entry.Name())
		listed, _ := os.ReadFile(filepath.Join(dir, endpointsFile))
		if !slices.Contains(strings.Split(string(listed), ","), "http://"+endpoint) {
			continue
		}
		if conn, err := host.Current().Dial(ctx, "unix", filepath.Join(dir, socketFile)); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("no `holdfast dev` with several members and data in %s serves %s: "+
		"set --endpoints to an address that it has printed", tempParent(), endpoint)
}

// ask runs `dev kill` or `dev start`.
func (o *options) ask(ctx context.Context, verb, name string, stdout io.Writer) error {
	query := url.Values{"verb": {verb}, "name": {name}, "wipe": {strconv.FormatBool(o.wipe)}}
	conn, err := dialControl(ctx, o.firstEndpoint())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://dev/?"+query.Encode(), http.NoBody)
	if err != nil {
		return err
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	response, err := (&http.Transport{DialContext: dial}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("no answer from holdfast dev: %w", err)
	}
	defer func() { _ = response.Body.Close() }()
	reply, err := io.ReadAll(response.Body)
	if err != nil {
		return fmt.Errorf("no answer from holdfast dev: %w", err)
	}
	if response.StatusCode != http.StatusOK {
		return errors.New(string(reply))
	}
	_, err = stdout.Write(reply)
	return err
}
