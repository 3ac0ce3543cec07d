package main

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

	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/failure"
)

// processBus is the bus of a standalone process. It is in memory, or an embedded NATS server if
// external subscribers are enabled.
type processBus struct {
	memory *bus.Memory
	nats   *server.Server
	url    string // URL of the embedded server, with credentials that allow publishing
	logger *slog.Logger
}

// newProcessBus starts the bus. If listen is empty, the bus is in memory and opens no port.
func newProcessBus(listen string, logger *slog.Logger) (*processBus, error) {
	if listen == "" {
		return &processBus{memory: bus.NewMemory(bus.Limits{}), logger: logger}, nil
	}
	host, portText, err := net.SplitHostPort(listen)
	port, portErr := strconv.Atoi(portText)
	if err = errors.Join(err, portErr); err != nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf("--bus-listen %q must be host:port", listen), err)
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	// Only this process may publish, because its services trust the messages they receive. External
	// clients connect without a password and can only subscribe.
	publisher := &server.User{Username: program, Password: rand.Text()}
	listener := &server.User{
		Username: "outsider", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{">"}}},
	}
	nats, err := server.NewServer(&server.Options{
		ServerName: program, Host: host, Port: port, NoSigs: true, NoLog: true,
		Users: []*server.User{publisher, listener}, NoAuthUser: listener.Username,
		// A slow subscriber loses messages instead of stalling the publishing node.
		NoFastProducerStall: true,
	})
	if err != nil {
		return nil, failure.Wrap(failure.Config, fmt.Sprintf("cannot start the NATS server for --bus-listen %s", listen), err)
	}
	go nats.Start()
	const timeout = 5 * time.Second
	if !nats.ReadyForConnections(timeout) {
		nats.Shutdown()
		return nil, failure.New(failure.Config, fmt.Sprintf("cannot listen on --bus-listen %s: free the port or choose another", listen))
	}
	address := url.URL{Scheme: "nats", User: url.UserPassword(publisher.Username, publisher.Password), Host: nats.Addr().String()}
	return &processBus{nats: nats, url: address.String(), logger: logger}, nil
}

// connect returns a bus connection for the named service.
func (l *processBus) connect(name string) (bus.Bus, error) {
	if l.memory != nil {
		return l.memory.Connect(), nil
	}
	return bus.NewNATS(bus.NATSConfig{URL: l.url, Name: name, Logger: l.logger, InProcess: l.nats})
}

// close shuts down the embedded server. Call it after its users have stopped.
func (l *processBus) close() error {
	if l.nats != nil {
		l.nats.Shutdown()
		l.nats.WaitForShutdown()
	}
	return nil
}
