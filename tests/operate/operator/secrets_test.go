package operator

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// Each case is a command line, with variables before it, and a text that shows that the output at risk was printed.
// In a line, PW is the password of root, TOKEN its token, and HOST the cluster's address. The file pw holds PW.
func TestNoCommandPrintsASecret(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{Args: []string{"--bcrypt-cost=4"}})
	harness.EnableAuth(t, c.Client(t), secret)
	login, err := harness.Login(t, "root", secret, c.Endpoints()...).Authenticate(bounded(t), "root", secret)
	require.NoError(t, err)
	host, dir := strings.TrimPrefix(c.Endpoints()[0], "http://"), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "pw"), []byte(secret), 0o600))
	fill := strings.NewReplacer("PW", secret, "=TOKEN", "="+login.Token, "HOST", host)

	for line, want := range map[string]string{
		// The settings that --debug lists. The commands still log in.
		"ctl put k v --debug --user root --password-file pw":               "ETCDCTL_PASSWORD=xxxxx\n",
		"ctl put k v --debug --user root --password PW":                    "ETCDCTL_USER=root\n",
		"ctl put k v --debug --user root:PW":                               "ETCDCTL_USER=root:xxxxx\n",
		"ctl put k v --debug --user root:PW:PW":                            "authentication failed",
		"ctl put k v --debug --auth-jwt-token=TOKEN":                       "\nOK\n",
		"--debug --user root --password-file pw ctl defrag":                "Finished defragmenting",
		"ETCDCTL_DEBUG=true ETCDCTL_USER=root:PW ctl put k v":              "\nOK\n",
		"HOLDFAST_USER=root HOLDFAST_PASSWORD=PW ctl put k v --debug":      "\nOK\n",
		"HOLDFAST_USER=root HOLDFAST_PASSWORD_FILE=pw ctl put k v --debug": "\nOK\n",
		"HOLDFAST_AUTH_JWT_TOKEN=TOKEN ctl put k v --debug":                "\nOK\n",
		// gRPC uses no proxy for a loopback address.
		"HTTPS_PROXY=http://u:PW@127.0.0.1:1 ctl get k --debug --endpoints 0.0.0.0:1 --command-timeout 1s"://
		"http://xxxxx@127.0.0.1:1",

		// Misspelled variables.
		"ETCDCTL_PASWORD=PW ctl get k":  `"ETCDCTL_PASWORD"`,
		"ETCDCTL_PASWORD=PW history":    "ETCDCTL_PASWORD is unknown",
		"HOLDFAST_PASWORD=PW ctl get k": "HOLDFAST_PASWORD is unknown",

		// Credentials in addresses.
		"ctl endpoint health --user root:PW --debug --endpoints http://u:PW@HOST":  "http://HOST is healthy",
		"ctl defrag --user root:PW --endpoints=HOST,http://HOST?token=PW":          "member[http://HOST]",
		"ETCDCTL_ENDPOINTS=http://u:PW@HOST ctl endpoint status --user root:PW":    "http://HOST, ",
		"ctl get k --endpoints http://u:PW@127.0.0.1:1 --command-timeout 1s":       "retrying of unary invoker",
		"ctl make-mirror --user root:PW --debug --dest-user a:PW http://u:PW@HOST": "authentication failed",
		"ctl endpoint health --endpoints u:PW@HOST":                                "xxxxx@HOST",
		"status --endpoints http://127.0.0.1:PW,x@HOST":                            "xxxxx@HOST",
		"migrate status --from http://127.0.0.1:PW,x@HOST --to 127.0.0.1:1":        "xxxxx@HOST",
		"ETCDCTL_ENDPOINTS=u:PW@localhost dev kill m1":                             "xxxxx@localhost",
		`HOLDFAST_ENDPOINTS="u:PW@localhost status`:                                "xxxxx@localhost",

		// Mistakes in flags.
		"ctl get k -password=PW":                   "unknown shorthand flag: 'p'",
		"ctl get k -uroot:PW":                      "unknown shorthand flag: 'u'",
		"ctl get k ---pasword=PW":                  "bad flag syntax: ---pasword",
		"ctl get k --user:root:PW":                 "unknown flag: --user:xxxxx",
		"ctl get k --limit --password=PW":          `invalid argument "--password=xxxxx"`,
		"status -user=root:PW":                     "unknown shorthand flag: 'u'",
		"status ---password=PW":                    "bad flag syntax: ---password",
		"status --user:root:PW":                    "unknown flag: --user:xxxxx",
		"--user=root:PW backup":                    `unknown command "--user"`,
		"help --pasword=PW":                        `unknown command "--pasword"`,
		"--discovery-user:root:PW":                 "unknown flag: --discovery-user:xxxxx",
		"--snapshot-count --discovery-password=PW": `invalid value "--discovery-password=xxxxx"`,

		// Help shows defaults, not settings.
		"ETCDCTL_USER=root:PW ctl options --password PW":    "--password",
		"HOLDFAST_PASSWORD=PW status --user root:PW --help": "--password",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(bounded(t), framework.Program(t, "holdfast"))
			cmd.Dir, cmd.Env = dir, []string{}
			if !strings.Contains(strings.ToLower(line), "endpoints") {
				cmd.Env = append(cmd.Env, "ETCDCTL_ENDPOINTS="+host)
			}
			for word := range strings.FieldsSeq(fill.Replace(line)) {
				if len(cmd.Args) == 1 && word[0] != '-' && strings.Contains(word, "=") {
					cmd.Env = append(cmd.Env, word)
				} else {
					cmd.Args = append(cmd.Args, word)
				}
			}
			output, _ := cmd.CombinedOutput() // many of the commands fail
			require.NotContains(t, string(output), secret)
			require.NotContains(t, string(output), login.Token)
			require.Contains(t, string(output), fill.Replace(want))
		})
	}
}
