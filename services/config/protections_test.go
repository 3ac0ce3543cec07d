package config_test

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"

	"github.com/holdfastdb/holdfast/services/config"
)

// start returns the error with which a server would refuse a command line that may begin with variables. A
// configuration file has its name as its content, with ; for a newline and : for a colon and a space.
func start(line string) error {
	set := config.NewSet("holdfast")
	new(config.TLS).Declare(set)
	set.Group("Test", func(f *pflag.FlagSet) {
		f.Var(config.NewURLs(config.Listen, "https://127.0.0.1:1"), "listen-client-urls", "")
		f.Var(config.NewURLs(config.Listen, "https://127.0.0.1:2"), "listen-peer-urls", "")
		f.Var(config.NewURLs(config.Listen), "listen-metrics-urls", "")
		f.String("bus-users-file", "", "")
		f.String("audit-log", "", "")
		f.String("host-whitelist", "*", "")
		set.DeclareRootPassword(f, new(string))
	})
	src := config.Source{ReadFile: func(name string) ([]byte, error) {
		return []byte(strings.NewReplacer(";", "\n", ":", ": ").Replace(name)), nil
	}}
	for word := range strings.FieldsSeq(line) {
		if strings.HasPrefix(word, "-") {
			src.Args = append(src.Args, word)
		} else {
			src.Env = append(src.Env, word)
		}
	}
	if _, err := set.Parse(src); err != nil {
		return err
	}
	return set.CheckRestrictions()
}

func TestLostProtectionStopsTheStart(t *testing.T) {
	const plain, plainPeers = " --listen-client-urls=http://127.0.0.1:1", " --listen-peer-urls=http://127.0.0.1:2"
	for _, c := range [][2]string{
		{"--client-cert-auth --trusted-ca-file=ca --auto-tls", "--client-cert-auth .* with --auto-tls"},
		{"ETCD_TRUSTED_CA_FILE=ca ETCD_AUTO_TLS=true", "--trusted-ca-file .* with --auto-tls"},
		{"--config-file=peer-auto-tls:true;peer-crl-file:crl", "--peer-crl-file .* with --peer-auto-tls"},
		{"--client-cert-auth", "--client-cert-auth .* without --trusted-ca-file"},
		{"--client-crl-file=crl", "--client-crl-file .* without --trusted-ca-file"},
		{"--client-cert-allowed-hostname=a", "--client-cert-allowed-hostname .* without --trusted-ca-file"},
		{"--peer-cert-allowed-cn=a", "--peer-cert-allowed-cn .* without --peer-trusted-ca-file"},
		{"--trusted-ca-file=ca" + plain, "--trusted-ca-file .* --listen-client-urls"},
		{"--peer-client-cert-auth --peer-trusted-ca-file=ca" + plainPeers, "--peer-client-cert-auth .* --listen-peer-urls"},

		{"--config-file=auto-tls:true --client-cert-auth", "--client-cert-auth is ignored because --config-file"},
		{"--config-file=client-cert-auth:false ETCD_CLIENT_CERT_AUTH=true", "ETCD_CLIENT_CERT_AUTH is ignored"},
		{"--config-file=auto-tls:true ETCD_HOST_WHITELIST=a", "ETCD_HOST_WHITELIST is ignored"},
		{"--config-file=auto-tls:true --initial-root-password-file=pw", "--initial-root-password-file is ignored"},
		{"HOLDFAST_TRUSTED_CA_FILE=ca", "HOLDFAST_TRUSTED_CA_FILE is unknown.* ETCD_TRUSTED_CA_FILE"},
		{"ETCD_CFG_CLIENT_CERT_AUTH=true", "ETCD_CFG_CLIENT_CERT_AUTH is unknown.* ETCD_CLIENT_CERT_AUTH"},
		{"ETCD_INITIAL_ROOT_PASSWORD_FILE=pw", "is unknown.* HOLDFAST_INITIAL_ROOT_PASSWORD_FILE"},

		{"--trusted-ca-file=", "^--trusted-ca-file is empty"},
		{"--trusted-ca-file=ca --client-cert-auth ETCD_CLIENT_CRL_FILE=", "^ETCD_CLIENT_CRL_FILE is empty"},
		{"ETCD_CLIENT_CERT_AUTH=", "^ETCD_CLIENT_CERT_AUTH is empty"},
		{"HOLDFAST_BUS_USERS_FILE=", "^HOLDFAST_BUS_USERS_FILE is empty"},
		{"--initial-root-password-file=", "^--initial-root-password-file is empty"},
		{"--config-file=initial-root-password-file:", "^key initial-root-password-file in .* is empty"},
		{"--config-file=initial-root-password-file:''", "^key initial-root-password-file in .* is empty"},
		{"--config-file=cluster-secret-file:~", "^key cluster-secret-file in .* is empty"},
		{"--config-file=client-cert-allowed-cn:[]", "^key client-cert-allowed-cn in .* is empty"},
		{"--config-file=audit-log:", "^key audit-log in .* is empty"},
	} {
		if err := start(c[0]); assert.Error(t, err, c[0]) {
			assert.Regexp(t, c[1], err.Error())
		}
	}
	for _, line := range []string{
		"--auto-tls --peer-auto-tls --client-cert-auth=false",
		"--client-cert-auth --trusted-ca-file=ca --auto-tls --cert-file=c --key-file=k",
		"--client-cert-auth --trusted-ca-file=ca" + plain + ",https://127.0.0.1:3" + plainPeers,
		"--trusted-ca-file=ca --listen-metrics-urls=https://127.0.0.1:3" + plain,
		"--peer-trusted-ca-file=ca" + plainPeers,
		"--config-file=trusted-ca-file:ca ETCD_TRUSTED_CA_FILE=ca ETCD_CFG_TRUSTED_CA_FILE=ca",
		"--config-file=trusted-ca-file:'' ETCD_CLIENT_CERT_AUTH=false ETCD_TRUSTED_CA_FILE=",
		"--config-file=trusted-ca-file:;peer-cert-allowed-cn:;host-whitelist:",
		"ETCD_CLIENT_CERT_AUTH=true --client-cert-auth=false",
		"ETCD_TRUSTED_CA_FILE= --trusted-ca-file=ca",
		"ETCD_CERT_FILE= ETCD_KEY_FILE= ETCD_TRUSTED_CA_FILE= ETCD_CLIENT_CERT_AUTH=false",
		"ETCD_TRUSTED_CA_FILE= BITNAMI_ROOT_DIR=/opt/bitnami",
		"HOLDFAST_ENCRYPTION_KEY_FILE= ETCD_CACERT=ca",
	} {
		assert.NoError(t, start(line), line)
	}
}
