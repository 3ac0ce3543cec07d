package chart

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

const (
	domainSuffix = ".cluster.local."
	dnsTimeout   = 5 * time.Second
	dnsBytesMax  = 8192
)

// dnsRelay is the pods' name server. It passes their queries to CoreDNS, except for names that a test overrides.
type dnsRelay struct {
	node      *realnode.Node
	overrides sync.Map // of resolvers, by full name
}

// resolver returns the addresses for an answer. After an error, the query gets no answer.
type resolver func() ([]netip.Addr, error)

func startDNSRelay(t *testing.T, node *realnode.Node) *dnsRelay {
	t.Helper()
	var conn net.PacketConn
	must(t, node.InNetwork(func() (err error) {
		conn, err = net.ListenPacket("udp", node.IP+":53")
		return err
	}))
	d := &dnsRelay{node: node}
	var tasks sync.WaitGroup
	t.Cleanup(func() {
		conn.Close()
		tasks.Wait()
	})
	tasks.Go(func() {
		for {
			query := make([]byte, dnsBytesMax)
			size, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			tasks.Go(func() {
				if response, err := d.answer(t.Context(), query[:size]); err == nil {
					conn.WriteTo(response, from)
				}
			})
		}
	})
	return d
}

// override answers the pods' queries for SERVICE.NAMESPACE.svc until the caller calls restore.
func (d *dnsRelay) override(host string, resolve resolver) (restore func()) {
	d.overrides.Store(host+domainSuffix, resolve)
	return func() { d.overrides.Delete(host + domainSuffix) }
}

// lookup returns CoreDNS's addresses for a name that ends in .svc, or none if it fails.
func (d *dnsRelay) lookup(ctx context.Context, host string) []netip.Addr {
	addresses, _ := (&net.Resolver{PreferGo: true, Dial: d.dialCoreDNS}).LookupNetIP(ctx, "ip4", host+domainSuffix)
	return addresses
}

func (d *dnsRelay) dialCoreDNS(ctx context.Context, network, _ string) (net.Conn, error) {
	return d.node.DialContext(ctx, network, realnode.DNS+":53")
}

func (d *dnsRelay) forward(ctx context.Context, query []byte) ([]byte, error) {
	conn, err := d.dialCoreDNS(ctx, "udp", "")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(dnsTimeout))
	if _, err := conn.Write(query); err != nil {
		return nil, err
	}
	response := make([]byte, dnsBytesMax)
	size, err := conn.Read(response)
	return response[:size], err
}

func (d *dnsRelay) answer(ctx context.Context, query []byte) ([]byte, error) {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil {
		return nil, err
	}
	question, err := parser.Question()
	if err != nil {
		return nil, err
	}
	resolve, overridden := d.overrides.Load(question.Name.String())
	if !overridden {
		return d.forward(ctx, query)
	}
	response := dnsmessage.Message{
		ID: header.ID, Response: true, Authoritative: true,
		Questions: []dnsmessage.Question{question},
	}
	addresses, err := resolve.(resolver)()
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
