package command

import "github.com/spf13/pflag"

// Kind is a property of a flag on which the shared rules depend.
type Kind string

const (
	// Harmless is a Boolean flag that its variable may turn on. Any other is assumed to confirm or force an action, or
	// to turn off a check.
	Harmless Kind = "command-harmless"
	// OnlyCluster is the --endpoints of a command that has one cluster, and etcdctl's connection flags for it.
	OnlyCluster Kind = "command-only-cluster"
	// OneOfTwoClusters names the endpoints of one cluster, in a command that has two. Its name is the prefix of that
	// cluster's other flags, as in --from and --from-user.
	OneOfTwoClusters Kind = "command-one-of-two"
	// LocalPath names a file or directory, so a value that looks like a URL is refused.
	LocalPath Kind = "command-local-path"

	ownFormat Kind = "command-own-format"
	needs     Kind = "command-needs"
	notKeys   Kind = "command-not-keys"
)

// Mark declares the kind of the named flags.
func Mark(f *pflag.FlagSet, kind Kind, names ...string) {
	for _, name := range names {
		kind.set(f, name, "")
	}
}

// IgnoresEtcdctlFormat declares that ETCDCTL_WRITE_OUT does not apply to a command's --write-out.
func IgnoresEtcdctlFormat(f *pflag.FlagSet) { Mark(f, ownFormat, "write-out") }

// OnlyWith declares that the variable of a flag applies only if another flag is set, without which the command
// would refuse the first.
func OnlyWith(f *pflag.FlagSet, flag, other string) { needs.set(f, flag, other) }

// NotKeys declares a regular expression for the positional arguments that a bare --prefix must not take.
func NotKeys(f *pflag.FlagSet, pattern string) { notKeys.set(f, "prefix", pattern) }

func (k Kind) set(f *pflag.FlagSet, flag, value string) {
	if err := f.SetAnnotation(flag, string(k), []string{value}); err != nil {
		panic(err) // the flag is not declared
	}
}

// of returns the values with which a flag has the kind, or nil.
func (k Kind) of(flag *pflag.Flag) []string { return flag.Annotations[string(k)] }

func (c *call) hasTwoClusters() (two bool) {
	c.own.VisitAll(func(flag *pflag.Flag) { two = two || OneOfTwoClusters.of(flag) != nil })
	return two
}
