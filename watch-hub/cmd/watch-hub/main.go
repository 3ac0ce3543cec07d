// Command watch-hub follows the changes of a Holdfast cluster and matches them against the watches of all proxies.
package main

import (
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/watch-hub/app"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 64 << 20

func main() { process.Exec(app.Program, heapHeadroom, app.Main) }
