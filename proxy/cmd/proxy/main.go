// The proxy is the stateless edge of a Holdfast cluster: it speaks etcd's API to clients.
package main

import (
	"github.com/holdfastdb/holdfast/proxy/app"
	"github.com/holdfastdb/holdfast/services/process"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 64 << 20

func main() { process.Exec(app.Program, heapHeadroom, app.Main) }
