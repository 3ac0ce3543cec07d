// The lease-service owns the expiry clocks of a Holdfast cluster's leases.
package main

import (
	"github.com/holdfastdb/holdfast/lease-service/app"
	"github.com/holdfastdb/holdfast/services/process"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 64 << 20

func main() { process.Exec(app.Program, heapHeadroom, app.Main) }
