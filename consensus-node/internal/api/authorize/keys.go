package authorize

import (
	"crypto"
	"errors"
	"fmt"
	"sync"

	"github.com/golang-jwt/jwt/v5"
)

// verifiedJWTsMax limits the remembered tokens. At the limit all are forgotten.
const verifiedJWTsMax = 1 << 15

// keys is one version of the key files, with a cache of the tokens that it has verified, because checking a
// signature costs more than most requests do.
type keys struct {
	sign   any // nil if tokens can only be verified
	verify any

	mu       sync.RWMutex
	verified map[string]JWTClaims
}

// parseKeys parses the contents of the key files. Those of a file that is not configured are nil.
func (o JWTOptions) parseKeys(private, public []byte) (k *keys, err error) {
	k = &keys{verified: map[string]JWTClaims{}}
	switch o.method.(type) {
	case *jwt.SigningMethodHMAC:
		if len(private) == 0 {
			return nil, errors.New("the secret is empty")
		}
		k.sign, k.verify = private, private
	case *jwt.SigningMethodECDSA:
		err = parsePair(k, o, private, public, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		err = parsePair(k, o, private, public, jwt.ParseEdPrivateKeyFromPEM, jwt.ParseEdPublicKeyFromPEM)
	default:
		err = parsePair(k, o, private, public, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	}
	if err == nil && k.sign != nil {
		if _, err := o.method.Sign("", k.sign); err != nil { // a key on the wrong curve, for example
			return nil, fmt.Errorf("the private key cannot sign with %s: %w", o.method.Alg(), err)
		}
	}
	return k, err
}

func parsePair[Private, Public any](
	k *keys, o JWTOptions, private, public []byte,
	parsePrivate func([]byte) (Private, error), parsePublic func([]byte) (Public, error),
) (err error) {
	if o.publicFile != "" {
		if k.verify, err = parsePublic(public); err != nil {
			return fmt.Errorf("not a public key for %s: %w", o.method.Alg(), err)
		}
	}
	if o.privateFile == "" {
		return nil
	}
	if k.sign, err = parsePrivate(private); err != nil {
		return fmt.Errorf("not a private key for %s: %w", o.method.Alg(), err)
	}
	derived := k.sign.(crypto.Signer).Public()
	if k.verify != nil && !derived.(interface{ Equal(crypto.PublicKey) bool }).Equal(k.verify) {
		return errors.New("the public key does not match the private key")
	}
	k.verify = derived
	return nil
}

func (k *keys) lookup(token []byte) (JWTClaims, bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	claims, ok := k.verified[string(token)]
	return claims, ok
}

func (k *keys) remember(token string, claims JWTClaims) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.verified) >= verifiedJWTsMax {
		clear(k.verified)
	}
	k.verified[token] = claims
}
