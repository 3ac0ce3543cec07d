package config

import (
	"maps"
	"slices"
	"strings"
)

// This file stops a start at which a protection would be lost without notice: its value is empty, as after a
// script's variable was unset, or it is given where it does not count.

// protections lists the flags, of servers and commands, without which something is less protected and still works.
// A command's flag may also begin with from- or to-.
const protections = `
trusted-ca-file client-cert-auth client-crl-file client-cert-allowed-cn client-cert-allowed-hostname
peer-trusted-ca-file peer-client-cert-auth peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname
peer-server-name cluster-secret-file initial-root-password-file host-whitelist discovery-cacert discovery-cert
bus-cert-file bus-key-file bus-trusted-ca-file bus-users-file
nats-ca-file nats-cert-file nats-key-file nats-creds-file nats-nkey-file
encryption-key-file cacert cert key password-file`

// IsProtection reports whether a flag of a server or command protects something, so that an empty value is an error.
func IsProtection(flag string) bool {
	return hasWord(protections, strings.TrimPrefix(strings.TrimPrefix(flag, "from-"), "to-"))
}

// EmptyProtection returns the error for a flag or variable of a protection that has an empty value.
func EmptyProtection(setting string) error {
	return bad("%s is empty: give it a value, or remove it to go without this protection", setting)
}

// checkProtections runs after the flags are set. It reports each protection that the arguments or the variables
// mention, and that is off all the same.
func (p *parser) checkProtections(args []setting, env []string) {
	for _, a := range args {
		p.checkProtection(a.flag.Name, a.value, "--"+a.flag.Name)
	}
	// Bitnami's scripts export empty variables, and turn ETCD_CFG_* into a configuration file.
	_, scripted := lookup(env, envBitnamiScripts)
	vars := variables(env)
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		flag := strings.TrimPrefix(flagName(name), "cfg-")
		switch value := vars[name]; {
		case value == "" && (scripted || EnvName(flag) != name):
		case EnvName(flag) == name:
			if p.out.File || !given(args, p.all.Lookup(flag)) {
				p.checkProtection(flag, value, name)
			}
		case p.lacks(flag) && isOn(value):
			p.problem("%s is unknown, so the protection would be off: the variable of --%s is %s", name, flag, EnvName(flag))
		}
	}
}

// checkProtection checks one argument or variable, which from names.
func (p *parser) checkProtection(flag, value, from string) {
	switch {
	case !p.lacks(flag):
	case p.out.File && isOn(value):
		p.problem("%s is ignored because --config-file is given, so the protection would be off: set %s in the file",
			from, flag)
	case !p.out.File && value == "" && !p.declinesCertificates(flag):
		p.problems = append(p.problems, EmptyProtection(from))
	}
}

// lacks reports whether the named flag is one of the program's protections, and is off.
func (p *parser) lacks(name string) bool {
	flag := p.all.Lookup(name)
	return IsProtection(name) && flag != nil && !p.isEtcds(flag) && !isOn(flag.Value.String())
}

// declinesCertificates reports whether a flag is about the certificates of callers, and the user has stated that they
// need none. Templates for etcd do that, and leave the other TLS flags empty.
func (p *parser) declinesCertificates(flag string) bool {
	for _, r := range callerFlags() {
		if slices.Contains(r.restrictions(), flag) {
			return p.out.Has(r.certAuth) && p.lacks(r.certAuth)
		}
	}
	return false
}

// isOn reports whether the value of a protection restricts anything.
func isOn(value string) bool { return value != "" && !hasWord("false f 0 *", strings.ToLower(value)) }
