// Package dropin runs set-ups that were written for etcd's container image on Holdfast's `etcd` image, with real etcd
// as the control. `make test-drop-in` builds the images and runs it.
package dropin
