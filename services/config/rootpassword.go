package config

import (
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"
)

const (
	flagRootPassword = "initial-root-password-file"
	// passwordBytesMax is the limit of bcrypt.
	passwordBytesMax = 72
)

// The variables of Bitnami's image.
const (
	envRootPassword     = "ETCD_ROOT_PASSWORD"      //nolint:gosec // the name of a variable
	envRootPasswordFile = "ETCD_ROOT_PASSWORD_FILE" //nolint:gosec // the name of a variable
	// envAllowOpen permits an empty envRootPassword.
	envAllowOpen = "ALLOW_NONE_AUTHENTICATION"
	// envBitnamiScripts is exported by the image's scripts, and not by the image itself.
	envBitnamiScripts = "BITNAMI_ROOT_DIR"
)

// DeclareRootPassword adds --initial-root-password-file to f, which is a group of the Set. Parse stores the
// password from that file or from Bitnami's variables in password, and leaves it empty if there is none.
func (s *Set) DeclareRootPassword(f *pflag.FlagSet, password *string) {
	s.rootPassword = password
	f.String(flagRootPassword, "",
		"If auth has never been enabled, enable it before serving any call, with the password of root from this `file`. "+
			"The variable "+envRootPassword+" can hold the password instead.")
}

// readRootPassword runs after the flags are set. Bitnami's variables also apply beside a configuration file, as
// they do in that image.
func (p *parser) readRootPassword(src Source) {
	file, from := p.all.Lookup(flagRootPassword).Value.String(), "--"+flagRootPassword
	// Bitnami's scripts enable auth themselves, with anonymous calls that would fail if it were enabled already.
	if _, scripted := lookup(src.Env, envBitnamiScripts); file == "" && scripted {
		return
	}
	password, hasPassword := lookup(src.Env, envRootPassword)
	bitnamiFile, hasFile := lookup(src.Env, envRootPasswordFile)
	if file == "" {
		file, from = bitnamiFile, envRootPasswordFile
	}
	switch {
	case file != "":
		data, err := src.ReadFile(file)
		if err == nil {
			password, err = Credential(data)
		}
		if err != nil {
			p.problem("cannot read the file in %s: %s", from, err)
			return
		}
		from = "the password in " + file
	case !hasPassword && !hasFile && hasOwnPrefix(src.Env):
		p.problem("%sROOT_PASSWORD is unknown, so auth would be off: use %s or --%s",
			oursPrefix, envRootPassword, flagRootPassword)
		return
	case !hasPassword && !hasFile, password == "" && allowsOpen(src.Env):
		return
	case hasPassword:
		from = envRootPassword
	}
	switch {
	case password == "":
		p.problem("%s is empty: give root a password, or remove the setting to run without auth", from)
	case file != "" && strings.ContainsAny(password, "\r\n"):
		p.problem("%s has several lines: keep only the password in that file, without comments", from)
	case len(password) > passwordBytesMax:
		p.problem("%s has %d bytes: use at most %d", from, len(password), passwordBytesMax)
	case !utf8.ValidString(password):
		p.problem("%s is not valid UTF-8: encode random bytes as text, for example in base64", from)
	default:
		*p.rootPassword = password
	}
}

// hasOwnPrefix reports whether one of Bitnami's variables is set with Holdfast's prefix in place of etcd's.
func hasOwnPrefix(env []string) bool {
	vars := environment(env)
	return vars[oursPrefix+"ROOT_PASSWORD"]+vars[oursPrefix+"ROOT_PASSWORD_FILE"] != ""
}

// allowsOpen reports whether the user of Bitnami's variables has agreed to run without a password.
func allowsOpen(env []string) bool {
	value, _ := lookup(env, envAllowOpen)
	return hasWord("yes true 1", strings.ToLower(value))
}
