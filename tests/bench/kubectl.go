package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

const (
	// progressPeriod is the least time between two progress requests of an API server's watch cache. Gets that
	// follow each other more closely would measure that timer instead of the store.
	progressPeriod = 100 * time.Millisecond
	// apiServerStartTimeout allows for an API server that writes its initial objects one round trip at a time.
	apiServerStartTimeout = 3 * time.Minute
)

// kubectlRows returns the rows that get single objects through a real API server.
func kubectlRows() (rows []row) {
	for _, at := range []struct {
		name  string
		place placement
	}{{"leader", atSiteOne}, {"follower", atSiteTwo}} {
		rows = append(rows, row{
			name: "kubectl-get-" + at.name,
			about: "the request of kubectl get for one object, to an API server at the " + at.name +
				"'s site, with round trips of 10 ms",
			clients: 1, connections: 1, place: at.place, threeOnly: true, onRequest: true,
			relayed: true, roundTrip: 10 * time.Millisecond, load: idle, steps: getObjects,
		})
	}
	return rows
}

// getObjects times gets of a namespace. A put of another key precedes each, as in a cluster that is in use. So the API
// server reads the current revision, and then needs a progress notification before it can answer from its cache.
func getObjects(ctx context.Context, st *stage) error {
	dir, err := os.MkdirTemp("", "holdfast-apiserver-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	server, err := startAPIServer(ctx, st.bin, dir, st.target.endpoints[0])
	if err != nil {
		return fmt.Errorf("the API server, which make bin/kube-apiserver builds: %w", err)
	}
	defer server.kill(ctx)
	if err := errors.Join(pause(ctx, loneSettle), server.getNamespace(ctx), st.open()); err != nil {
		return err
	}
	kv := pb.NewKVClient(st.target.conn(0))
	for began := time.Now(); time.Since(began) < st.measured; {
		if _, err := kv.Put(ctx, &pb.PutRequest{Key: keyAt(0)}); err != nil {
			return err
		}
		if err := pause(ctx, progressPeriod+rand.N(progressPeriod)); err != nil {
			return err
		}
		sent := time.Now()
		if err := server.getNamespace(ctx); err != nil {
			return err
		}
		st.meter.record(time.Since(sent))
	}
	return st.shut()
}

// apiServer is a running kube-apiserver. It inherits the load generator's CPU.
type apiServer struct {
	process *runner.Runner
	url     string
	client  *http.Client
}

// startAPIServer returns once an API server that stores its objects at endpoint is ready. Its files go to dir.
func startAPIServer(ctx context.Context, bin, dir, endpoint string) (*apiServer, error) {
	plan, err := runner.FreePorts(ctx, host)
	if err != nil {
		return nil, err
	}
	// One certificate serves the server, its client and the tokens of service accounts.
	pair, err := certs.SelfSigned(certs.Request{CommonName: "bench", Hosts: []string{host}})
	if err != nil {
		return nil, err
	}
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(certificate.Leaf)
	port := strconv.Itoa(plan["n1"].Peer)
	certFile, keyFile := filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key")
	server := &apiServer{
		url:    "https://" + host + ":" + port,
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: config.Clone(), ForceAttemptHTTP2: true}},
	}
	server.process = runner.New(runner.Layout{Tiers: [][]runner.Process{{{
		Name: "kube-apiserver",
		Path: filepath.Join(bin, "kube-apiserver"),
		Args: []string{
			"--etcd-servers", "http://" + endpoint, "--bind-address", host, "--advertise-address", host, "--secure-port", port,
			"--tls-cert-file", certFile, "--tls-private-key-file", keyFile, "--client-ca-file", certFile,
			"--service-account-key-file", certFile, "--service-account-signing-key-file", keyFile,
			"--service-account-issuer", "https://localhost", "--service-cluster-ip-range", "10.0.0.0/24",
			"--endpoint-reconciler-type", "none", // the others refuse a loopback address
		},
		Files: map[string]string{certFile: string(pair.Cert), keyFile: string(pair.Key)},
		Ready: server.url + "/readyz", ReadyTLS: config,
	}}}}, runner.Options{})
	starting, cancel := context.WithTimeout(ctx, apiServerStartTimeout)
	defer cancel()
	return server, server.process.Start(starting)
}

// getNamespace sends the request of `kubectl get namespace kube-system`, and reads the response.
func (s *apiServer) getNamespace(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/api/v1/namespaces/kube-system", nil)
	if err != nil {
		return err
	}
	request.Header.Set("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io,application/json")
	response, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("get %s: %s: %s", request.URL, response.Status, strings.TrimSpace(string(body)))
	}
	return err
}

// kill ends the server without its graceful shutdown, which takes seconds.
func (s *apiServer) kill(ctx context.Context) {
	s.client.CloseIdleConnections()
	ended, cancel := context.WithCancel(ctx)
	cancel()
	_ = s.process.Stop(ended) // it reports the kill
}
