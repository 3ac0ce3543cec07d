// Command health fetches a URL and exits with 0 if the status is 200, and with 1 otherwise. It is
// the health check for images without a shell or curl. deploy/images/Dockerfile adds it to every
// image, so that the checks in docker-compose.yml do not depend on the contents of a base image.
package main

import (
	"context"
	"errors"
	"os"

	"github.com/holdfastdb/holdfast/services/process/command"
	"github.com/holdfastdb/holdfast/services/process/health"
)

func main() {
	os.Exit(command.Main(health.Command, os.Stderr, func(ctx context.Context) error {
		if len(os.Args) != 2 {
			return errors.New("expected one argument, the URL to check, for example http://127.0.0.1:8222/healthz")
		}
		return health.Ask(ctx, os.Stdout, os.Args[1])
	}))
}
