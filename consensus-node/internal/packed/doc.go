// Package packed holds revisions of the feed in their encoded form, many in one piece of memory.
//
// A node keeps the last hundred thousand changes and seldom reads one again. As messages they are two objects and some dozen pointers each,
// which every collection of garbage follows, and more than twice their bytes. A Run is one object without pointers for all that an entry of the
// log has changed, and the database stores its key-values from the same bytes.
//
// The format is protobuf's: a run is encoded feedv1.Revisions, each behind its length. It never leaves the process, and only what a Writer
// made is decoded here.
//
// It is a pure core. A Run never changes and serves any goroutine; what is decoded of it shares its memory and keeps all of it alive.
package packed
