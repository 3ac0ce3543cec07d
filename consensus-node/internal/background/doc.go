// Package background has the small tasks that a node runs beside its requests: automatic compaction, the checks of its
// storage, the start of compression, and the reactions to a change of leader. The packages below it have the larger
// ones.
package background
