// Package internal is the root of the private module, which holds the code that several of
// Holdfast's modules share. Go lets only import paths below github.com/holdfastdb/holdfast import
// it, so its names may change with any commit, unlike those of the services module.
//
// The module may import services and proto, and neither imports it. None of its types may appear in
// the exported API of another module. It is released with the other modules, at the same version.
package internal
