package chart

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func helmTest(t *testing.T, r *release) {
	if out := r.helm(t, "test", "db"); !strings.Contains(out, "db-helm-test") || !strings.Contains(out, "Succeeded") {
		t.Errorf("helm test has not run the Job:\n%s", out)
	}
}

// checkOptions checks the effects of testdata/options.yaml.
func checkOptions(t *testing.T, r *release) {
	status, err := r.load.client.AuthStatus(r.ctx)
	must(t, err)
	if !status.Enabled {
		t.Error("authentication is off")
	}
	_, err = r.load.client.Authenticate(r.ctx, "root", rootPassword)
	must(t, err)
	if account := r.pods(t, r.members)[0].Spec.ServiceAccountName; account != "store" {
		t.Errorf("the members have the service account %s", account)
	}
	if page := r.get(t, "db-console", "2400", "/"); !strings.Contains(page, "<title>") {
		t.Errorf("the console is %q", page)
	}
	if !strings.Contains(r.logs(t), `"method":"AuthEnable"`) {
		t.Error("no pod has written the audit log")
	}
	log, err := os.Stat(filepath.Join(r.claimDir(t, "logs"), r.memberPod(0)+".log"))
	must(t, err)
	if user := log.Sys().(*syscall.Stat_t).Uid; user != 1234 {
		t.Errorf("the members run as the user %d", user)
	}
}

// get fetches a page from a Service as through `kubectl port-forward`.
func (r *release) get(t *testing.T, service, port, path string) string {
	t.Helper()
	scheme, transport := "http", &http.Transport{DisableKeepAlives: true}
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return r.dial(ctx, service+"."+r.name+".svc:"+port)
	}
	if !r.plaintext {
		scheme, transport.TLSClientConfig = "https", r.tlsConfig(t, "root", "client")
	}
	return fetch(t, transport, scheme+"://localhost:"+port+path)
}

// metrics returns the metrics at a pod's IP address and port.
func (c *cluster) metrics(t *testing.T, address string) string {
	t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: c.node.DialContext}
	return fetch(t, transport, "http://"+address+"/metrics")
}

func fetch(t *testing.T, transport *http.Transport, url string) string {
	t.Helper()
	response, err := (&http.Client{Transport: transport, Timeout: patience}).Get(url)
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	return string(body)
}

// renewCertificates checks that every NATS server presents a renewed certificate without a restart.
func renewCertificates(t *testing.T, r *release) {
	before := r.pods(t, "nats")
	r.issueCertificates(t)
	config := r.tlsConfig(t, "nats", "nats")
	for _, pod := range before {
		config.ServerName = pod.Name + ".db-nats-servers." + r.name + ".svc"
		r.await(t, func(ctx context.Context) error { return r.presentsOwnCertificate(ctx, config) })
	}
	after := r.pods(t, "nats")
	if len(before) == 0 || len(survivors(before, after)) != len(before) {
		t.Error("NATS has no pods, or they were replaced")
	}
	for _, pod := range after {
		if pod.Status.ContainerStatuses[0].RestartCount > 0 {
			t.Errorf("%s has restarted", pod.Name)
		}
	}
}

// presentsOwnCertificate fails unless the NATS server that config names presents config's certificate.
func (c *cluster) presentsOwnCertificate(ctx context.Context, config *tls.Config) error {
	conn, err := c.dial(ctx, config.ServerName+":4222")
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil { // INFO precedes the handshake
		return err
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return err
	}
	if !secure.ConnectionState().PeerCertificates[0].Equal(config.Certificates[0].Leaf) {
		return fmt.Errorf("%s presents its old certificate", config.ServerName)
	}
	return nil
}
