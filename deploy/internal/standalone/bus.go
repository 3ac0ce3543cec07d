package standalone

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// processBus carries the node's applied changes to the other services of a standalone process. It is in
// memory, or an embedded NATS server if external subscribers are enabled.
type processBus struct {
	memory *bus.Memory
	nats   *server.Server
	url    string // URL of the embedded server, with credentials that allow publishing
	logger *slog.Logger

	backlog *busBacklog // of the embedded server
	limits  bus.Limits  // of the connections to it
	// restricted is bus.NATSConfig.Restricted. It is nil if subscribers need credentials.
	restricted func() bool
}

// newProcessBus starts the bus. Without --bus-listen, the bus is in memory and opens no port.
func newProcessBus(s busSettings, n *network.Network, memory *memory.Budget, logger *slog.Logger) (*processBus, error) {
	if s.listen == "" {
		return &processBus{memory: bus.NewMemory(bus.Limits{}), logger: logger}, nil
	}
	password := rand.Text()
	options, err := serverOptions(s, n, password, logger)
	if err != nil {
		return nil, err
	}
	options.MaxPending = int64(memory.Scale(backlogBytes))
	options.WriteDeadline = backlogWriteTimeout
	nats, err := server.NewServer(options)
	if err != nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf("cannot start the NATS server for --bus-listen %s", s.listen), err)
	}
	go nats.Start()
	const timeout = 5 * time.Second
	if !nats.ReadyForConnections(timeout) {
		nats.Shutdown()
		return nil, failure.New(failure.Config, fmt.Sprintf("cannot listen on --bus-listen %s: free the port or choose another", s.listen))
	}
	address := url.URL{Scheme: "nats", User: url.UserPassword(program, password), Host: nats.Addr().String()}
	backlog := &busBacklog{
		server: nats, limitBytes: options.MaxPending, logger: logger, warnings: logging.Limiter{Interval: time.Minute},
	}
	memory.Track("bus_subscribers", backlog.heldBytes.Load)
	limits := bus.Limits{}.Scaled(memory.Scale)
	changes := &processBus{nats: nats, url: address.String(), logger: logger, backlog: backlog, limits: limits}
	if !s.demandsCredentials() {
		local := nats.Addr()
		changes.restricted = func() bool { return n.Guard().ShutsOut(local) }
		n.AddWarning(changes.warning)
	}
	return changes, nil
}

// warning returns what `holdfast status` says about a server that demands no credentials.
func (l *processBus) warning() string {
	if !l.restricted() {
		return ""
	}
	return "--bus-listen admits callers that the client URLs do not, so it carries only lease events: " +
		"set --bus-users-file or --bus-trusted-ca-file"
}

// serverOptions returns the options of a server on which only the holder of password can publish.
func serverOptions(s busSettings, n *network.Network, password string, logger *slog.Logger) (*server.Options, error) {
	host, portText, err := net.SplitHostPort(s.listen)
	port, portErr := strconv.Atoi(portText)
	if err = errors.Join(err, portErr); err != nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf("--bus-listen %q must be host:port", s.listen), err)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	auth := &busAuth{publisher: passwordUser(program, password), logger: logger}
	if s.usersFile != "" {
		if auth.subscribers, err = certs.Watch(logger, parseBusUsers, s.usersFile); err != nil {
			return nil, err
		}
		auth.subscribers.Consequence = "new subscribers are refused until the file is valid"
	}
	options := &server.Options{
		ServerName: program, Host: host, Port: port, NoSigs: true, NoLog: true,
		CustomClientAuthentication: auth, AlwaysEnableNonce: true, // NKey users sign the nonce
		// A slow subscriber loses messages instead of stalling the publishing node.
		NoFastProducerStall: true,
	}
	if s.certFile != "" {
		store, err := n.LoadTLS("bus", certs.Config{CertFile: s.certFile, KeyFile: s.keyFile, CAFile: s.caFile, RequireClientCert: s.caFile != ""})
		if err != nil {
			return nil, err
		}
		options.TLSConfig = store.ServerConfig() // in-process connections are exempt
	}
	return options, nil
}

// connect returns a bus connection for the named service.
func (l *processBus) connect(name string) (bus.Bus, error) {
	if l.memory != nil {
		return l.memory.Connect(), nil
	}
	return bus.NewNATS(bus.NATSConfig{
		URL: l.url, Name: name, Logger: l.logger, InProcess: l.backlog, Limits: l.limits, Restricted: l.restricted,
	})
}

// close shuts down the embedded server. Call it after its users have stopped.
func (l *processBus) close() error {
	if l.nats != nil {
		l.nats.Shutdown()
		l.nats.WaitForShutdown()
	}
	return nil
}
