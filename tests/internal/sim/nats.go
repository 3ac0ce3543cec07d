package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// serveNATS runs the real NATS server with the file of --config. The server can only listen on real sockets, so it
// gets the connections of the world's sockets as in-process ones.
func serveNATS(ctx context.Context, call world.Call) error {
	var addresses [2]string // for clients and for monitoring
	load := func() (*server.Options, error) {
		options, err := server.ProcessConfigFile(call.Args[slices.Index(call.Args, "--config")+1])
		if err != nil {
			return nil, err
		}
		if i := slices.Index(call.Args, "--auth"); i >= 0 {
			options.Authorization = call.Args[i+1]
		}
		addresses = [2]string{net.JoinHostPort(options.Host, strconv.Itoa(options.Port)), net.JoinHostPort(options.HTTPHost, strconv.Itoa(options.HTTPPort))}
		options.DontListen, options.HTTPPort, options.NoSigs, options.NoLog = true, 0, true, true
		return options, nil
	}
	options, err := load()
	if err != nil {
		return err
	}
	nats, err := server.NewServer(options)
	if err != nil {
		return err
	}
	nats.Start()
	defer nats.Shutdown()
	clients, clientsErr := host.Current().Listen(&net.ListenConfig{}, ctx, "tcp", addresses[0])
	monitoring, monitoringErr := host.Current().Listen(&net.ListenConfig{}, ctx, "tcp", addresses[1])
	if err := errors.Join(clientsErr, monitoringErr); err != nil {
		return err
	}
	go acceptNATS(nats, clients)
	go (&http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), ReadHeaderTimeout: time.Minute}).Serve(monitoring)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-call.Hangups:
			if options, err = load(); err == nil {
				err = nats.ReloadOptions(options)
			}
			fmt.Fprintln(call.Stderr, "reloaded the configuration; error:", err)
		}
	}
}

// acceptNATS connects each caller to the server. The world closes the sockets when the process exits.
func acceptNATS(nats *server.Server, clients net.Listener) {
	for {
		outer, err := clients.Accept()
		if err != nil {
			return
		}
		inner, err := nats.InProcessConn()
		if err != nil {
			return
		}
		for _, direction := range [][2]net.Conn{{inner, outer}, {outer, inner}} {
			go func() {
				_, _ = io.Copy(direction[0], direction[1])
				_ = direction[0].Close()
			}()
		}
	}
}
