package main

import (
	"crypto/x509"
	"slices"

	"github.com/holdfastdb/holdfast/services/certs/issue"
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
	request       issue.Request
}

// plan lists the certificates to issue. The host names are those of docker-compose.yml and
// deploy/kubernetes.
func plan(extraHosts, users []string) []certificate {
	local := slices.Concat([]string{"localhost", "127.0.0.1", "::1"}, extraHosts)
	nodes := slices.Concat(local, []string{"consensus-1", "consensus-2", "consensus-3"}, inKubernetes("*.consensus"))
	proxies := slices.Concat(local, []string{"haproxy", "proxy"}, inKubernetes("holdfast"))
	natsServers := slices.Concat(local, []string{"nats-2", "nats-3"}, inKubernetes("nats"), inKubernetes("*.nats-servers"))

	all := []certificate{
		server("consensus-node", nodes), peer("consensus-node", nodes), natsClient("consensus-node"),
		server("proxy", proxies), peer("proxy", local),
		peer("watch-hub", local), natsClient("watch-hub"),
		peer("lease-service", local), natsClient("lease-service"),
		{"nats", "nats", natsCA, issue.Request{CommonName: "nats", Hosts: natsServers}}, // also a client, on routes
		natsClient("lease-events"),
		client("root", "root"),
	}
	for _, name := range users {
		all = append(all, client("user-"+name, name))
	}
	return all
}

// inKubernetes returns the forms of a name in the namespace holdfast.
func inKubernetes(name string) []string {
	return []string{name, name + ".holdfast", name + ".holdfast.svc", name + ".holdfast.svc.cluster.local"}
}

// server is not valid for clients, so that its common name cannot become a user.
func server(service string, hosts []string) certificate {
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	return certificate{service, "server", clientCA, issue.Request{CommonName: service, Hosts: hosts, Usages: usages}}
}

func peer(service string, hosts []string) certificate {
	return certificate{service, "peer", peerCA, issue.Request{CommonName: service, Hosts: slices.Concat(hosts, []string{peerName})}}
}

func client(dir, user string) certificate {
	return certificate{dir, "client", clientCA, clientRequest(user)}
}

// natsClient has one of the user names of deploy/nats/secure.conf as its subject.
func natsClient(user string) certificate {
	return certificate{user, "nats", natsCA, clientRequest(user)}
}

func clientRequest(name string) issue.Request {
	return issue.Request{CommonName: name, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
}
