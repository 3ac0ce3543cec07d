package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

const clusterDomain = "cluster.local"

// Lookup returns the ready addresses of SERVICE.NAMESPACE.svc or POD.SERVICE.NAMESPACE.svc, in random order.
func (n *Node) Lookup(host string) []netip.Addr {
	var found []netip.Addr
	for _, slice := range listAll(n.slices.List) {
		service := slice.Labels[discoveryv1.LabelServiceName] + "." + slice.Namespace + ".svc"
		for _, e := range slice.Endpoints {
			named := host == service || e.Hostname != nil && host == *e.Hostname+"."+service
			if named && ptr.Deref(e.Conditions.Ready, true) {
				found = append(found, netip.MustParseAddr(e.Addresses[0]))
			}
		}
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	return found
}

// resolvConf returns the /etc/resolv.conf of the pods in a namespace.
func (n *Node) resolvConf(namespace string) string {
	return fmt.Sprintf("nameserver %s\nsearch %s.svc.%[3]s svc.%[3]s %[3]s\noptions ndots:5\n", n.network.host(), namespace, clusterDomain)
}

// startDNS answers queries from the node's network until ctx ends. It forwards none.
func (n *Node) startDNS(ctx context.Context) error {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(n.network.host(), 53)))
	if err != nil {
		return fmt.Errorf("cannot serve DNS, which needs root and a local Docker engine: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	n.tasks.Go(func() {
		for query := make([]byte, 1500); ; {
			size, from, err := conn.ReadFromUDP(query)
			if err != nil {
				return
			}
			if response, err := n.answer(query[:size]); err == nil {
				_, _ = conn.WriteToUDP(response, from) // the client retries
			}
		}
	})
	return nil
}

func (n *Node) answer(query []byte) ([]byte, error) {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil {
		return nil, err
	}
	question, err := parser.Question()
	if err != nil {
		return nil, err
	}
	response := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: header.ID, Response: true, Authoritative: true},
		Questions: []dnsmessage.Question{question},
	}
	addresses, err := n.resolve(strings.TrimSuffix(question.Name.String(), "."+clusterDomain+"."))
	if err != nil {
		return nil, err
	}
	if len(addresses) == 0 {
		response.RCode = dnsmessage.RCodeNameError
	} else if question.Type == dnsmessage.TypeA {
		for _, address := range addresses {
			response.Answers = append(response.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
				Body:   &dnsmessage.AResource{A: address.As4()},
			})
		}
	}
	return response.Pack()
}
