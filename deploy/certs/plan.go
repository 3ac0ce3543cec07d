package main

import (
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/holdfastdb/holdfast/services/network/certs"
)

// There are three CAs, because a certificate opens every port that trusts its CA. With a single
// one, any client could connect to the peer ports, which do not check permissions.
const (
	clientCA = "client-ca" // client and admin ports
	peerCA   = "peer-ca"   // connections between services
	natsCA   = "nats-ca"   // NATS
)

// peerName is in every peer certificate, for --peer-server-name.
const peerName = "peer.holdfast.internal"

// certificate describes the files DIR/NAME.crt and DIR/NAME.key. DIR also gets the CA's certificate.
type certificate struct {
	dir, name, ca string
	request       certs.Request
}

// plan lists the certificates to issue. The host names are those of docker-compose.yml and of the
// Helm chart, from which deploy/kubernetes is generated. The chart's tests check them against each Service.
func plan(extraHosts, users []string, k release) []certificate {
	local := slices.Concat([]string{"localhost", "127.0.0.1", "::1"}, extraHosts)
	nodes := slices.Concat(local, []string{"consensus-1", "consensus-2", "consensus-3", "replica-1"},
		k.headless("consensus"), k.headless("member"), k.headless("replica"))
	proxies := slices.Concat(local, []string{"haproxy", "proxy"}, k.edge())
	natsServers := slices.Concat(local, []string{"nats", "nats-2", "nats-3"}, k.qualified(k.prefixed("nats")), k.headless("nats-servers"))

	all := []certificate{
		// Standalone members are behind the Services for clients and the console.
		server("consensus-node", slices.Concat(nodes, k.edge())), peer("consensus-node", nodes), natsClient("consensus-node"),
		server("proxy", proxies), peer("proxy", local),
		peer("watch-hub", local), natsClient("watch-hub"),
		peer("lease-service", local), natsClient("lease-service"),
		{"nats", "nats", natsCA, certs.Request{CommonName: "nats", Hosts: natsServers}}, // also a client, on routes
		natsClient("lease-events"),
		client("root", "root"),
	}
	for _, name := range users {
		all = append(all, client("user-"+name, name))
	}
	return all
}

// release is a Helm release. An empty name selects the resource names of the manifests in deploy/kubernetes.
type release struct{ name, namespace string }

// prefixed returns the name of one of the release's resources.
func (r release) prefixed(name string) string {
	if r.name == "" {
		return name
	}
	return r.name + "-" + name
}

// qualified returns the forms of a host name in the release's namespace.
func (r release) qualified(name string) []string {
	full := name + "." + r.namespace
	return []string{name, full, full + ".svc", full + ".svc.cluster.local"}
}

// headless returns the host names of a headless Service and of the pods behind it.
func (r release) headless(service string) []string {
	return slices.Concat(r.qualified(r.prefixed(service)), r.qualified("*."+r.prefixed(service)))
}

// edge returns the host names of the Services for clients and for the console.
func (r release) edge() []string {
	return slices.Concat(r.qualified(cmp.Or(r.name, "holdfast")), r.qualified(r.prefixed("console")))
}

// server describes a certificate for server authentication only, so that a client cannot present it to log in
// as the user that its common name names.
func server(service string, hosts []string) certificate {
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	return certificate{service, "server", clientCA, certs.Request{CommonName: service, Hosts: hosts, Usages: usages}}
}

func peer(service string, hosts []string) certificate {
	return certificate{
		service, "peer", peerCA, certs.Request{CommonName: service, Hosts: slices.Concat(hosts, []string{peerName})},
	}
}

func client(dir, user string) certificate {
	return certificate{dir, "client", clientCA, clientRequest(user)}
}

// natsClient describes a NATS client certificate. Its subject is a user name in deploy/nats/secure.conf.
func natsClient(user string) certificate {
	return certificate{user, "nats", natsCA, clientRequest(user)}
}

func clientRequest(name string) certs.Request {
	return certs.Request{CommonName: name, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
}
