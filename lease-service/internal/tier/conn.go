// Package tier holds the type that the exported alias app.Conn refers to. Moving the type would change the
// alias, which is part of a released API.
package tier

import "github.com/holdfastdb/holdfast/services/cluster"

// Conn is a connection to another service.
type Conn interface{ cluster.Conn }
