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
			address = address.Unmap()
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
func originOf(ctx context.Context, forwarders []netip.Prefix) (certificate, address string) {
	client, ok := peer.FromContext(ctx)
	if !ok {
		return "", ""
	}
	mayBeForwarded := len(forwarders) > 0
	if conn, ok := client.LocalAddr.(*connection); ok {
		certificate, address = string(conn.commonName), conn.remote
		mayBeForwarded = mayBeForwarded && !conn.proxied
	}
	if address == "" && client.Addr != nil {
		address = client.Addr.String()
	}
	if mayBeForwarded {
		address = forwardedFor(address, metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"), forwarders)
	}
	return certificate, address
}

// forwardedFor returns the client's address. It reads the X-Forwarded-For entries from last to first for as
// long as a trusted hop wrote them. Earlier entries may be forged by the client.
func forwardedFor(address string, headers []string, trusted []netip.Prefix) string {
	peer, _ := netip.ParseAddrPort(address) // an unparsable address matches no trusted network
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
