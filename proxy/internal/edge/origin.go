package edge

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// ParseForwarders parses a comma-separated list of addresses and CIDR networks for Config.Forwarders.
func ParseForwarders(list string) (networks []netip.Prefix, _ error) {
	for text := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		if address, err := netip.ParseAddr(text); err == nil {
			text = netip.PrefixFrom(address, address.BitLen()).String()
		}
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, err
		}
		networks = append(networks, network)
	}
	return networks, nil
}

// originOf returns the common name of the client's verified certificate and the client's address.
func (e *Edge) originOf(ctx context.Context) (certificate, address string) {
	client, ok := peer.FromContext(ctx)
	if !ok {
		return "", ""
	}
	if conn, ok := client.LocalAddr.(*connection); ok {
		certificate, address = string(conn.commonName), conn.remote
	}
	if address == "" && client.Addr != nil {
		address = client.Addr.String()
	}
	if len(e.config.Forwarders) > 0 {
		address = forwardedFor(address, metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"), e.config.Forwarders)
	}
	return certificate, address
}

// forwardedFor follows the headers back from the peer for as long as a trusted hop wrote the entry. The
// entries before that are the client's own claims.
func forwardedFor(address string, headers []string, trusted []netip.Prefix) string {
	peer, _ := netip.ParseAddrPort(address) // any other address is in no network
	hop := peer.Addr()
	for _, entry := range slices.Backward(strings.Split(strings.Join(headers, ","), ",")) {
		previous, err := netip.ParseAddr(strings.TrimSpace(entry))
		if err != nil || !slices.ContainsFunc(trusted, func(network netip.Prefix) bool { return network.Contains(hop.Unmap()) }) {
			break
		}
		hop = previous.WithZone("").Unmap()
		address = hop.String()
	}
	return address
}
