package config

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// This file derives the URLs that a process advertises from those on which it listens.

// RoutedURL returns etcd's replacement for an advertised URL that has its default value: if the first of listen is on
// 0.0.0.0, that URL with the address of the default route, which defaultHost returns. Otherwise, or if there is
// no such route, it returns "".
func RoutedURL(listen *URLs, defaultHost func() (string, error)) string {
	urls := listen.List()
	if len(urls) == 0 || urls[0].Hostname() != "0.0.0.0" || !isTCP(urls[0]) {
		return ""
	}
	address, err := defaultHost()
	if err != nil || address == "" {
		return ""
	}
	return urls[0].Scheme + "://" + net.JoinHostPort(address, urls[0].Port())
}

// FillPorts gives each of advertised that has port 0 the port that the system has chosen for a URL of listen with
// port 0 and the same scheme, if possible one with the same host. listeners are those of listen, in its order.
func FillPorts(advertised, listen *URLs, listeners []net.Listener) error {
	chosen := chosenURLs(listen, listeners)
	var filled []string
	for _, u := range advertised.List() {
		i := slices.IndexFunc(chosen, func(c url.URL) bool { return c.Scheme == u.Scheme && c.Hostname() == u.Hostname() })
		if i < 0 {
			i = slices.IndexFunc(chosen, func(c url.URL) bool { return c.Scheme == u.Scheme })
		}
		if u.Port() == "0" && i >= 0 {
			u.Host = net.JoinHostPort(u.Hostname(), chosen[i].Port())
		}
		filled = append(filled, u.String())
	}
	return advertised.Set(strings.Join(filled, ","))
}

// chosenURLs returns those of listen that have port 0, each with its listener's port.
func chosenURLs(listen *URLs, listeners []net.Listener) (chosen []url.URL) {
	var ports []string
	for _, l := range listeners {
		if address, ok := l.Addr().(*net.TCPAddr); ok {
			port := strconv.Itoa(address.Port)
			if !slices.ContainsFunc(listen.List(), func(u url.URL) bool { return isTCP(u) && u.Port() == port }) {
				ports = append(ports, port)
			}
		}
	}
	for _, u := range listen.List() {
		if isTCP(u) && u.Port() == "0" && len(chosen) < len(ports) {
			u.Host = net.JoinHostPort(u.Hostname(), ports[len(chosen)])
			chosen = append(chosen, u)
		}
	}
	return chosen
}

func isTCP(u url.URL) bool { return u.Scheme == "http" || u.Scheme == "https" }
