package command

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
)

func redactArg(arg string) string { return config.RedactArgs([]string{arg})[0] }

// RedactFlagError returns an error of pflag's parser without the secrets that it may quote, as for -password=SECRET.
// It returns any other error, or nil, unchanged.
func RedactFlagError(err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		switch name, group := unknown.GetSpecifiedName(), unknown.GetSpecifiedShortnames(); {
		case group == "":
			return errors.New("unknown flag: " + redactArg("--"+name))
		case len(group) > 1:
			return fmt.Errorf("unknown shorthand flag: %q; a long flag starts with two dashes", group[0])
		}
	}
	if syntax, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		name, _, _ := strings.Cut(syntax.GetSpecifiedFlag(), "=")
		return errors.New("bad flag syntax: " + redactArg(name))
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		value := invalid.GetValue() // the cause often quotes it again
		return errors.New(strings.ReplaceAll(err.Error(), strconv.Quote(value), strconv.Quote(redactArg(value))))
	}
	return err
}

// WithoutCredentials returns a comma-separated list of endpoints without the user information and the query of its
// URLs, which clients ignore. It returns an error for credentials that are not part of a valid URL.
func WithoutCredentials(list string) (string, error) {
	endpoints := strings.Split(list, ",")
	for i, endpoint := range endpoints {
		endpoint = strings.TrimSpace(endpoint)
		scheme, _, _ := strings.Cut(endpoint, ":")
		if !strings.ContainsAny(endpoint, "@?") || scheme == "unix" || scheme == "unixs" {
			continue
		}
		u, err := url.Parse(endpoint)
		if err != nil || u.Host == "" || u.User == nil && strings.Contains(endpoint, "@") {
			return "", BadInput("invalid endpoints %q: give URLs or host:port addresses, without credentials",
				redactArg(list))
		}
		endpoints[i] = u.Scheme + "://" + u.Host
	}
	return strings.Join(endpoints, ","), nil
}

func hasEndpoints(flag *pflag.Flag) bool {
	return flag.Name == "endpoints" || OneOfTwoClusters.of(flag) != nil
}

// cleanEndpointsVariable applies WithoutCredentials to the variable that gives the command its endpoints.
func (c *call) cleanEndpointsVariable() error {
	const variable = etcdctl + "ENDPOINTS"
	if c.get(variable) == "" || c.own.Lookup("endpoints") == nil || c.isGiven("endpoints") {
		return nil
	}
	list, err := WithoutCredentials(c.get(variable))
	if list != c.get(variable) {
		c.setenv(variable, list)
	}
	return err
}
