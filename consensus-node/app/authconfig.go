package app

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// AuthConfig holds etcd's settings for tokens and passwords. All members need the same ones.
type AuthConfig struct {
	// Token is "simple", "jwt" followed by its options, or empty for no tokens.
	Token string
	// TokenTTLS is the time in seconds after which an unused simple token expires.
	TokenTTLS  uint
	BcryptCost uint
	// rootPassword is the initial password of root, or empty.
	rootPassword string
}

const tokenTTLDefaultS = 300

func (c *AuthConfig) declare(set *config.Set) {
	set.Group("Auth", func(f *pflag.FlagSet) {
		f.StringVar(&c.Token, "auth-token", c.Token,
			"Kind of token: \"simple\", or \"jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=5m\".")
		f.UintVar(&c.TokenTTLS, "auth-token-ttl", c.TokenTTLS, "Time in seconds after which an unused simple token expires.")
		f.UintVar(&c.BcryptCost, "bcrypt-cost", c.BcryptCost, "Cost of hashing new passwords, from 4 to 31. Each step doubles the CPU time.")
		set.DeclareRootPassword(f, &c.rootPassword)
	})
}

// load validates the settings and reads the key files. Errors are of kind failure.Config.
func (c *AuthConfig) load(log *slog.Logger) (tokens authorize.Tokens, err error) {
	if !authorize.ValidCost(c.BcryptCost) {
		log.Warn("--bcrypt-cost is not between 4 and 31; using 10", "given", c.BcryptCost)
	}
	switch kind, text, _ := strings.Cut(c.Token, ","); strings.ToLower(kind) {
	case "":
	case "simple":
		tokens.Simple = authorize.NewSimpleTokens(time.Duration(min(cmp.Or(c.TokenTTLS, tokenTTLDefaultS), math.MaxUint32)) * time.Second)
	case "jwt":
		options, err := authorize.ParseJWTOptions(text)
		if err != nil {
			return tokens, failure.Wrap(failure.Config, "--auth-token is invalid", err)
		}
		if len(options.Unknown) > 0 {
			log.Warn("ignoring unknown options in --auth-token", "options", options.Unknown)
		}
		if tokens.JWT, err = authorize.NewJWTProvider(options, log); err != nil {
			return tokens, failure.Wrap(failure.Config, "the keys of --auth-token cannot be used", err)
		}
	default:
		return tokens, failure.New(failure.Config, fmt.Sprintf("--auth-token must start with simple or jwt, not %q", kind))
	}
	return tokens, nil
}
