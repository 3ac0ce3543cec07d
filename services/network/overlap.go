package network

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// mergeWildcards writes [::] as 0.0.0.0 in each URL whose port the list also has on 0.0.0.0, and drops the duplicates.
// Go binds either wildcard for both IPv4 and IPv6, so they are one address.
func mergeWildcards(urls []string) (merged []string) {
	for _, url := range urls {
		scheme, port, isWildcard := strings.Cut(url, "://[::]:")
		onIPv4 := "://0.0.0.0:" + port
		hasTwin := slices.Contains(urls, "http"+onIPv4) || slices.Contains(urls, "https"+onIPv4)
		if isWildcard && hasTwin && port != "0" { // each port 0 is another port
			url = scheme + onIPv4
		}
		if !slices.Contains(merged, url) {
			merged = append(merged, url)
		}
	}
	return merged
}

// explainOverlap replaces the error of binding an address, if another URL of this process is the cause.
func (n *Network) explainOverlap(address string, err error) error {
	name, port, _ := net.SplitHostPort(address) // a Unix socket has no port
	ip := net.ParseIP(strings.Replace(name, "localhost", "127.0.0.1", 1))
	for _, l := range n.listeners {
		own, ok := l.Addr().(*net.TCPAddr)
		inUse := ok && errors.Is(err, syscall.EADDRINUSE) && strconv.Itoa(own.Port) == port
		if inUse && (own.IP.Equal(ip) || own.IP.IsUnspecified() || ip.IsUnspecified()) {
			return failure.New(failure.Config, fmt.Sprintf("cannot listen on %s: this process already listens on %s; "+
				"remove one of the two URLs, or give it another port", address, own))
		}
	}
	return err
}
