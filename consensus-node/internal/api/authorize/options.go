package authorize

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// ttlDefault is etcd's lifetime of a JWT.
const ttlDefault = 5 * time.Minute

// supportedMethod matches the methods whose keys this package can read. Package jwt knows more.
var supportedMethod = regexp.MustCompile(`^(EdDSA|(RS|PS|ES|HS)(256|384|512))$`)

// JWTOptions are the settings that follow "jwt" in --auth-token.
type JWTOptions struct {
	method jwt.SigningMethod
	// privateFile holds the signing key or the HMAC secret. With only publicFile, tokens can be verified
	// but not issued.
	privateFile, publicFile string
	ttl                     time.Duration
	// Unknown lists the options that have no meaning. As in etcd, they are not an error.
	Unknown []string
}

// ParseJWTOptions parses a comma-separated list of name=value. It reads no files.
func ParseJWTOptions(text string) (JWTOptions, error) {
	o, seen := JWTOptions{ttl: ttlDefault}, map[string]bool{}
	for option := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(option, "=")
		if !ok || seen[name] {
			return o, fmt.Errorf("option %q must have the form name=value and appear once", name)
		}
		seen[name] = true
		if err := o.set(name, value); err != nil {
			return o, err
		}
	}
	_, shared := o.method.(*jwt.SigningMethodHMAC)
	switch {
	case o.method == nil:
		return o, errors.New("sign-method is missing; for example, add sign-method=RS256")
	case shared && o.privateFile == "":
		return o, fmt.Errorf("sign-method %s needs priv-key, the file with the secret", o.method.Alg())
	case o.privateFile == "" && o.publicFile == "":
		return o, errors.New("priv-key or pub-key is required")
	}
	return o, nil
}

func (o *JWTOptions) set(name, value string) (err error) {
	switch name {
	case "sign-method":
		if o.method = jwt.GetSigningMethod(value); !supportedMethod.MatchString(value) {
			return fmt.Errorf("sign-method %q is not supported; use EdDSA, or RS, PS, ES or HS followed by 256, 384 or 512", value)
		}
	case "priv-key":
		o.privateFile = value
	case "pub-key":
		o.publicFile = value
	case "ttl":
		if value == "" {
			return nil
		}
		if o.ttl, err = time.ParseDuration(value); err != nil || o.ttl <= 0 {
			return fmt.Errorf("ttl %q is not a positive duration such as 10m", value)
		}
	default:
		o.Unknown = append(o.Unknown, name)
	}
	return nil
}
