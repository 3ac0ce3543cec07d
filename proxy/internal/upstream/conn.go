// Package upstream holds the type behind the released alias app.Conn. Moving the type would change
// the alias, which is part of the exported API.
package upstream

import "github.com/holdfastdb/holdfast/services/cluster"

// Conn is a connection to another service.
type Conn interface{ cluster.Conn }
