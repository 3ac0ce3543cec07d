// Package compose runs the system in docker-compose.yml and injects faults under load. It kills and
// partitions each service in turn, scales the proxies up and down, and checks the history that
// clients observed through the load balancer. It also checks that Jaeger has a trace that spans all
// services. A short second test runs docker-compose.secure.yml, with TLS and authentication.
// Longer tests have the targets test-balancers, test-compose-update and test-dockerfile.
//
// The tests need a Docker engine and the images from `make images images-offline`, so they run only
// with -compose, which `make test-compose` sets. Each run uses its own Compose project and removes
// it afterwards, including volumes. They run the Compose of tools/peers/compose, unless -compose-dir selects another.
package compose
