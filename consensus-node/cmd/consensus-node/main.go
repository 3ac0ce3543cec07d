// Command consensus-node is one durable member of a Holdfast cluster: raft, the key-value store and the lease table.
package main

import (
	"github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/services/process"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 128 << 20

func main() { process.Exec(app.Program, heapHeadroom, app.Main) }
