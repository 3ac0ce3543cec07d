package command

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
)

// applyEtcdctlVariables completes the flags that are not given, and that mean the same as in etcdctl, from the ETCDCTL_
// variables. They do not count as changed.
//
// A command with two clusters never takes endpoints from a variable. Each of its clusters gets the
// credentials only if ETCDCTL_ENDPOINTS lists all of that cluster's endpoints.
func (c *call) applyEtcdctlVariables() error {
	err := c.applyEtcdctl("", "command-timeout", "dial-timeout", "keepalive-time", "keepalive-timeout")
	// JSON is the only format besides the default that all commands have.
	if format := c.own.Lookup("write-out"); format != nil && ownFormat.of(format) == nil &&
		c.etcdctlValue("write-out") == "json" {
		err = cmp.Or(err, c.applyEtcdctl("", "write-out"))
	}
	c.own.VisitAll(func(flag *pflag.Flag) {
		switch {
		case OnlyCluster.of(flag) != nil:
			err = cmp.Or(err, c.applyToOnlyCluster())
		case OneOfTwoClusters.of(flag) != nil && c.listsAll(c.endpoints(flag.Name)):
			err = cmp.Or(err, c.applyCredentials(flag.Name+"-"))
		}
	})
	return err
}

func (c *call) etcdctlValue(flag string) string { return c.get(VariableName(etcdctl, flag)) }

// applyEtcdctl sets those of the named flags that the command has, with the prefix, and that were not given.
func (c *call) applyEtcdctl(prefix string, names ...string) error {
	for _, name := range names {
		flag, value := c.own.Lookup(prefix+name), c.etcdctlValue(name)
		if flag == nil || flag.Changed || value == "" {
			continue
		}
		if err := flag.Value.Set(value); err != nil {
			return BadInput("invalid value %q for %s: %v", value, VariableName(etcdctl, name), err)
		}
	}
	return nil
}

func (c *call) applyToOnlyCluster() error {
	named, discovers := c.own.Changed("endpoints"), c.own.Changed("discovery-srv")
	switch {
	case named && discovers:
		return BadInput("--endpoints and --discovery-srv exclude each other")
	case named:
		return c.applyCredentials("")
	case len(c.endpoints("endpoints")) == 0 && !discovers && c.etcdctlValue("discovery-srv") != "":
		return nil // the command asks for --endpoints itself if it needs a cluster
	}
	err := c.applyEtcdctl("", "discovery-srv", "discovery-srv-name", "insecure-discovery", "endpoints")
	return cmp.Or(err, c.applyCredentials(""))
}

// applyCredentials sets the TLS and login flags of the cluster whose flags have the prefix.
func (c *call) applyCredentials(prefix string) error {
	names := []string{"cacert", "cert", "key", "insecure-skip-tls-verify", "insecure-transport", "user"}
	user, _ := c.own.GetString(prefix + "user") // every cluster has the flag
	// The variable must not replace a password that another flag supplies.
	if !c.own.Changed(prefix+"password-file") && !strings.Contains(user, ":") {
		names = append(names, "password")
	}
	if user == "" && c.etcdctlValue("user") == "" { // a login lasts longer than a token
		names = append(names, "auth-jwt-token")
	}
	return c.applyEtcdctl(prefix, names...)
}

func (c *call) endpoints(flag string) []string {
	endpoints, _ := c.own.GetStringSlice(flag) // the kinds of clusters are only for such flags
	return endpoints
}

// listsAll reports whether there are endpoints, and ETCDCTL_ENDPOINTS has each of them.
func (c *call) listsAll(endpoints []string) bool {
	listed := map[string]bool{}
	for endpoint := range strings.SplitSeq(c.etcdctlValue("endpoints"), ",") {
		listed[config.DialAddress(endpoint)] = true
	}
	unlisted := func(endpoint string) bool { return !listed[config.DialAddress(endpoint)] }
	return len(endpoints) > 0 && !slices.ContainsFunc(endpoints, unlisted)
}
