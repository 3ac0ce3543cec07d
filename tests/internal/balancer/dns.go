package balancer

import (
	"context"
	"net"
	"net/netip"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS resolves every name to the IPv4 addresses, until the result is closed.
func serveDNS(ctx context.Context, addresses []netip.Addr) (net.PacketConn, error) {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp", host+":0")
	if err != nil {
		return nil, err
	}
	go func() {
		query := make([]byte, 1500)
		for {
			n, sender, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			if response, err := answer(query[:n], addresses); err == nil {
				_, _ = conn.WriteTo(response, sender) // the balancer repeats a query that is not answered
			}
		}
	}()
	return conn, nil
}

func answer(query []byte, addresses []netip.Addr) ([]byte, error) {
	var message dnsmessage.Message
	if err := message.Unpack(query); err != nil {
		return nil, err
	}
	message.Response = true
	message.Additionals = nil
	for _, question := range message.Questions {
		if question.Type != dnsmessage.TypeA {
			continue
		}
		for _, address := range addresses {
			message.Answers = append(message.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class, TTL: 1},
				Body:   &dnsmessage.AResource{A: address.As4()},
			})
		}
	}
	return message.Pack()
}
