package config

import (
	"regexp"
	"strings"

	"github.com/spf13/pflag"
)

const redacted = "xxxxx"

var (
	// A password may contain any character, so user information extends to the last @ of a URL.
	userinfo = regexp.MustCompile(`(://)[^\s"]*@`)
	// bareUserinfo matches user information in an address without a scheme. The port distinguishes an address
	// from a name or path with an @.
	bareUserinfo = regexp.MustCompile(`(^|[\s"=])[^\s"]*@([\w.\[\]:-]+:\d+)`)
	urlQuery     = regexp.MustCompile(`(://[^\s"?]*\?)[^\s",]+`)
	listedURL    = regexp.MustCompile(`,([\w.-]+=)?[a-z]+://`)
	// flagAndValue matches a flag, and what follows it in the same argument.
	flagAndValue = regexp.MustCompile(`(?s)^(-+([\w-]+)[^\w-]).`)
)

// Redact returns text with the user information and query of every URL in it masked. Apply it to
// any text that may quote a setting before the text is logged or printed.
func Redact(text string) string {
	if !strings.ContainsAny(text, "@?") {
		return text
	}
	var out strings.Builder
	start := 0
	for _, next := range append(listedURL.FindAllStringIndex(text, -1), []int{len(text)}) {
		part := urlQuery.ReplaceAllString(userinfo.ReplaceAllString(text[start:next[0]], "${1}"+redacted+"@"), "${1}"+redacted)
		out.WriteString(bareUserinfo.ReplaceAllStringFunc(part, redactBare))
		start = next[0]
	}
	return out.String()
}

func redactBare(match string) string {
	if strings.Contains(match, "://") {
		return match
	}
	return bareUserinfo.ReplaceAllString(match, "${1}"+redacted+"@${2}")
}

// redactValue masks a whole value that is, or was meant to be, an address. It is stricter than
// Redact: the credentials may contain spaces and quotes, and scheme and port may be missing.
// It also masks the value of a misplaced or mistyped flag that can hold a secret.
func redactValue(value string) string {
	if match := flagAndValue.FindStringSubmatch(value); match != nil && isSecret(match[2]) {
		return match[1] + redacted
	}
	at := strings.LastIndexByte(value, '@')
	if at < 0 {
		return Redact(value)
	}
	if next := listedURL.FindStringIndex(value); next != nil {
		return redactValue(value[:next[0]]) + "," + redactValue(value[next[0]+1:])
	}
	start := 0
	if scheme := strings.Index(value[:at], "://"); scheme >= 0 {
		start = scheme + len("://")
	}
	return Redact(value[:start] + redacted + value[at:])
}

// isSecret reports whether the named flag of a server or command can hold a password or a token.
func isSecret(name string) bool {
	last := name[strings.LastIndexByte(name, '-')+1:]
	return hasWord("password user token", last) && name != "auth-token" // that one selects the kind of tokens
}

// redactFlag is redactValue for the value of the named flag.
func redactFlag(name, value string) string {
	if isSecret(name) && value != "" {
		return redacted
	}
	return redactValue(value)
}

// RedactArgs returns a copy of a command line with passwords masked, and everything that could be the
// credentials of an address.
func RedactArgs(args []string) []string {
	masked, previous := make([]string, len(args)), ""
	for i, arg := range args {
		masked[i] = redactValue(arg)
		if name, value, ok := strings.Cut(arg, "="); ok && strings.HasPrefix(name, "-") {
			masked[i] = name + "=" + redactFlag(strings.TrimLeft(name, "-"), value)
		}
		if strings.HasPrefix(previous, "-") && isSecret(strings.TrimLeft(previous, "-")) {
			masked[i] = redacted
		}
		previous = arg
	}
	return masked
}

// Effective returns the current value of each of the program's own flags by name, defaults
// included, with credentials masked.
func (s *Set) Effective() map[string]string {
	values := map[string]string{}
	s.all.VisitAll(func(flag *pflag.Flag) {
		switch value := flag.Value.String(); {
		case s.isEtcds(flag) || askedFor(flag.Name):
		case isSecret(flag.Name) || strings.HasSuffix(flag.Name, "-url") || strings.HasSuffix(flag.Name, "-endpoint"):
			values[flag.Name] = redactFlag(flag.Name, value)
		default:
			values[flag.Name] = Redact(value)
		}
	})
	return values
}
