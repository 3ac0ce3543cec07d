package proxyprotocol

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// Senders lists the load balancers that may name a client. It is safe for concurrent use.
type Senders struct {
	networks []netip.Prefix
	// names serve where a balancer has no fixed address and shares its network with clients, as in Compose.
	// They are looked up for each connection, because a client may get the address of a replaced balancer.
	names []string
	host  *host.Host
}

// hostName requires a letter in the last label, so that a mistyped address is not taken for a name.
var hostName = regexp.MustCompile(`^([\w-]+\.)*[\w-]*[A-Za-z][\w-]*\.?$`)

// ParseSenders parses a comma-separated list of addresses, CIDR networks and host names. It must not be empty.
func ParseSenders(list string) (*Senders, error) {
	s := &Senders{host: host.Current()}
	for text := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		if address, err := netip.ParseAddr(text); err == nil {
			address = address.Unmap()
			s.networks = append(s.networks, netip.PrefixFrom(address, address.BitLen()))
		} else if network, err := netip.ParsePrefix(text); err == nil {
			s.networks = append(s.networks, network)
		} else if hostName.MatchString(text) {
			s.names = append(s.names, text)
		} else {
			return nil, fmt.Errorf("%q is none of these", text)
		}
	}
	if len(s.networks)+len(s.names) == 0 {
		return nil, errors.New("it is empty")
	}
	return s, nil
}

// check returns an error unless the sender is listed.
func (s *Senders) check(ctx context.Context, sender netip.Addr) error {
	sender = sender.Unmap().WithZone("")
	if slices.ContainsFunc(s.networks, func(network netip.Prefix) bool { return network.Contains(sender) }) {
		return nil
	}
	refusal := errors.New("the sender is not in --proxy-protocol-from")
	for _, name := range s.names {
		addresses, err := s.host.LookUp(ctx, name)
		if err != nil {
			refusal = fmt.Errorf("%w; %w", refusal, err)
		}
		if slices.ContainsFunc(addresses, func(address netip.Addr) bool { return address.Unmap() == sender }) {
			return nil
		}
	}
	return refusal
}
