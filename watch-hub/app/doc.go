// Package app assembles the watch-hub, as a separate process or as part of one. It defines the
// configuration and the start order of the components.
//
// New builds a hub without opening listeners. Register adds its service to the caller's server or
// direct binding, and Parts returns the components that run it. Main does all of this for a
// separate process. A process that combines several services supplies the bus and the connections
// to its local consensus node through Dependencies.
package app
