package config

import "slices"

// roleFlags names the flags with which one TLS role restricts its callers, and those on which they depend.
type roleFlags struct {
	ca, certAuth string
	// filters narrow down the certificates that the CA has signed.
	filters             []string
	cert, autoTLS, urls string
	// otherURLs are further listeners of the role.
	otherURLs []string
	// dials is set if the role's CA also verifies outgoing connections.
	dials bool
}

func callerFlags() []roleFlags {
	return []roleFlags{{
		ca: "trusted-ca-file", certAuth: "client-cert-auth",
		filters: []string{"client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"},
		cert:    "cert-file", autoTLS: "auto-tls", urls: "listen-client-urls",
		otherURLs: []string{"listen-metrics-urls", "listen-console-urls"},
	}, {
		ca: "peer-trusted-ca-file", certAuth: "peer-client-cert-auth",
		filters: []string{"peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"},
		cert:    "peer-cert-file", autoTLS: "peer-auto-tls", urls: "listen-peer-urls", dials: true,
	}}
}

// restrictions returns the flags that restrict callers, with the CA last.
func (r roleFlags) restrictions() []string {
	return slices.Concat([]string{r.certAuth}, r.filters, []string{r.ca})
}

// CheckRestrictions returns an error of kind failure.Config, which names both settings, if one setting restricts
// the callers of a port and another keeps it from taking effect. Call it after Parse.
func (s *Set) CheckRestrictions() error {
	var problems []error
	for _, r := range callerFlags() {
		problems = append(problems, s.checkRole(r))
	}
	return Join(problems...)
}

func (s *Set) checkRole(r roleFlags) error {
	i := slices.IndexFunc(r.restrictions(), s.isOn)
	if i < 0 {
		return nil
	}
	restriction := r.restrictions()[i]
	// A CA has other uses. In particular, a cluster that moves to TLS needs the peer CA before its https peer URLs.
	hasOtherUse := restriction == r.ca && (r.dials || slices.ContainsFunc(r.otherURLs, s.hasTLS))
	const void = "--%s cannot take effect"
	switch {
	case s.isOn(r.autoTLS) && !s.isOn(r.cert):
		return bad(void+" with --%s, which verifies no certificate: use --%s instead, or remove one of the two",
			restriction, r.autoTLS, r.cert)
	case !s.isOn(r.ca):
		return bad(void+" without --%s: set that to the CA that signs the callers' certificates", restriction, r.ca)
	case s.isOn(r.urls) && !s.hasTLS(r.urls) && !hasOtherUse:
		return bad(void+", because no URL in --%s has TLS: use https or unixs", restriction, r.urls)
	}
	return nil
}

// isOn reports whether the program has the named flag, and it is on.
func (s *Set) isOn(name string) bool {
	flag := s.all.Lookup(name)
	return flag != nil && !s.isEtcds(flag) && isOn(flag.Value.String())
}

// hasTLS reports whether the program has the named flag, and one of its URLs uses TLS.
func (s *Set) hasTLS(name string) bool {
	if !s.isOn(name) {
		return false
	}
	urls, ok := s.all.Lookup(name).Value.(*URLs)
	return ok && slices.ContainsFunc(urls.Strings(), func(url string) bool {
		socket, _ := ParseSocket(url) // the flag has checked it
		return socket.TLS
	})
}
