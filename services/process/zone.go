package process

import (
	"errors"
	"regexp"
)

// zone is the pflag.Value of --zone. It accepts every value of a Kubernetes label.
type zone string

func (z *zone) String() string { return string(*z) }
func (z *zone) Type() string   { return "string" }

func (z *zone) Set(text string) error {
	if !regexp.MustCompile(`^[\w.-]{0,63}$`).MatchString(text) {
		return errors.New("use at most 63 letters, digits, hyphens, underscores and dots")
	}
	*z = zone(text)
	return nil
}
