package config

import (
	"os"
	"strings"

	"github.com/holdfastdb/holdfast/services/failure"
)

// HostName returns the host name, as the default for the named flag. The error names the flag and
// is of kind failure.Config.
func HostName(flag string) (string, error) {
	host, err := os.Hostname()
	if err != nil {
		return "", failure.Wrap(failure.Config, flag+" is required because the host name is unavailable", err)
	}
	return strings.ToValidUTF8(host, "?"), nil
}
