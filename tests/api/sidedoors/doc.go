// Package sidedoors tests that a caller who is shut out of the client port gets in nowhere else. It finds the
// listeners of real processes, and tries every RPC and route that the source declares on each of them.
package sidedoors
