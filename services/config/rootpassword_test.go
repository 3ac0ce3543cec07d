package config_test

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

func TestRootPassword(t *testing.T) {
	files := map[string]string{
		"pw": "from file\r\n", "blank": "\n", "long": strings.Repeat("x", 73), "binary": "\xff", "empty.yml": "{}",
		"pw.yml": "initial-root-password-file: pw", "bom": "\ufefffrom file \r\n", "utf16": "\xff\xfep\x00w\x00\n\x00",
		"comment": "# Ansible managed\nsecret\n",
	}
	read := func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}
	const flag, variable = "--initial-root-password-file=", "ETCD_ROOT_PASSWORD="
	for _, c := range []struct{ env, args, password, problem string }{
		{},
		{args: flag + "pw", password: "from file"},
		{args: flag + "bom", password: "from file"},
		{args: flag + "utf16", password: "pw"},
		{args: "--config-file=pw.yml", password: "from file"},
		{env: variable + "secret", password: "secret"},
		{env: variable + "secret", args: "--config-file=empty.yml", password: "secret"},
		{env: variable + "secret", args: flag + "pw", password: "from file"},
		{env: variable + "secret ALLOW_NONE_AUTHENTICATION=yes", password: "secret"},
		{env: variable + "secret ETCD_ROOT_PASSWORD_FILE=pw", password: "from file"},
		{env: variable + " ALLOW_NONE_AUTHENTICATION=yes"},
		{env: variable + "secret BITNAMI_ROOT_DIR=/opt/bitnami"},
		{env: "BITNAMI_ROOT_DIR=/opt/bitnami", args: flag + "pw", password: "from file"},
		{env: variable, problem: "ETCD_ROOT_PASSWORD is empty"},
		{env: "ETCD_ROOT_PASSWORD_FILE=", problem: "ETCD_ROOT_PASSWORD_FILE is empty"},
		{env: "HOLDFAST_ROOT_PASSWORD=secret", problem: "use ETCD_ROOT_PASSWORD"},
		{args: flag + "missing", problem: "cannot read the file in --initial-root-password-file"},
		{args: flag + "blank", problem: "the password in blank is empty"},
		{args: flag + "comment", problem: "the password in comment has several lines"},
		{args: flag + "long", problem: "has 73 bytes"},
		{args: flag + "binary", problem: "not valid UTF-8"},
	} {
		var password string
		set := config.NewSet("test")
		set.Group("Auth", func(f *pflag.FlagSet) { set.DeclareRootPassword(f, &password) })
		outcome, err := set.Parse(config.Source{Args: strings.Fields(c.args), Env: strings.Fields(c.env), ReadFile: read})
		if c.problem != "" {
			require.ErrorContains(t, err, c.problem)
			continue
		}
		require.NoError(t, err, c)
		require.Equal(t, c.password, password, c)
		require.Empty(t, outcome.Warnings, c)
	}
}
