package cmdline

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/testseed"
)

// echo returns a command with flags of each form, which prints what it has parsed.
func echo() process.Command {
	return Spec{Path: "echo", Argument: "KEY"}.Command(func(f *pflag.FlagSet) Action {
		f.Int("limit", 0, "")
		f.String("prefix", "", "")
		f.StringSlice("endpoints", nil, "")
		f.StringP("write-out", "w", "", "")
		f.BoolP("yes", "y", false, "")
		return func(_ context.Context, _ []string, stdout, _ io.Writer) error {
			f.Visit(func(flag *pflag.Flag) { fmt.Fprintf(stdout, "%s=%s ", flag.Name, flag.Value) })
			_, err := fmt.Fprint(stdout, f.Args(), f.ArgsLenAtDash())
			return err
		}
	})
}

// applied returns the command with the rules applied.
func applied(c process.Command) process.Command {
	prog := Apply(process.Program{Name: "demo", Declare: func(*config.Set) {}, Commands: []process.Command{c}})
	prog.Declare(config.NewSet("demo"))
	return prog.Commands[0]
}

func TestASpecDoesNotParseTheArgumentsAgain(t *testing.T) {
	t.Parallel()
	inner := echo()
	c := inner
	c.Run = func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
		src.Args = []string{"--unreadable"}
		return inner.Run(ctx, src, stdout, stderr)
	}
	var stdout strings.Builder
	src := config.Source{Args: []string{"/app/", "--prefix", "-y"}, Env: []string{"HOLDFAST_LIMIT=3"}}
	require.NoError(t, applied(c).Run(t.Context(), src, &stdout, io.Discard))
	require.Equal(t, "limit=3 prefix=/app/ yes=true [] -1", stdout.String())
}

// The tests that walk all commands check the text of the words. This one shows that the text says what a command gets.
func TestASpecGetsWhatPflagWouldReadInTheText(t *testing.T) {
	t.Parallel()
	arguments := append(strings.Fields(`--limit --limit=3 --limit=many --limit= -limit -limit=4 5 -6 key - -- ---
		--prefix --prefix=true --prefix=a=b --endpoints --endpoints=a,b --endpoints="a --write-out -write-out -w -w=
		-w=json -wjson -wyaml --yes --yes=false --yes=maybe -y -y=false -y= -yes -yw -yh -x --nope --=
		--help=false --debug --dial-timeout=1s`), "")
	random := rand.New(rand.NewPCG(testseed.For(t), 0))
	inner, compared := echo(), 0
	c := inner
	c.Run = func(ctx context.Context, src config.Source, _, _ io.Writer) error {
		var got, want strings.Builder
		gotErr := inner.Run(ctx, src, &got, io.Discard)
		wantErr := inner.Run(t.Context(), src, &want, io.Discard) //nolint:contextcheck // without the words
		require.Equal(t, fmt.Sprint(wantErr), fmt.Sprint(gotErr), "%q", src.Args)
		require.Equal(t, want.String(), got.String(), "%q", src.Args)
		compared++
		return nil
	}
	c = applied(c)
	const lines = 5000
	for range lines {
		var src config.Source
		for range random.IntN(5) {
			src.Args = append(src.Args, arguments[random.IntN(len(arguments))])
		}
		if random.IntN(4) == 0 {
			src.Env = []string{"HOLDFAST_LIMIT=7"}
		}
		_ = c.Run(t.Context(), src, io.Discard, io.Discard) // a rule may refuse the line
	}
	require.Greater(t, compared, lines/2)
}
