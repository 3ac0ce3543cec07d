// Package lifecycle starts, runs and stops the parts of a process in order.
//
// A Part has these states and transitions:
//
//	New --> Starting --> Running --> Stopping --> Stopped
//	           |            |           |
//	           +------------+-----------+-------> Failed
//
// Start makes a part usable by later parts, Run does its work, and Stop ends the work gracefully. A
// Group runs parts in dependency order: each starts once the earlier ones are running, and they
// stop in reverse order. If one fails, the Group stops all of them and returns that error.
//
// A Group's Run returns only after every Start, Run and Stop has returned or the stop timeout has
// expired. In the latter case, its error names the parts that did not stop. A part's Start, Run and
// Stop must each return when their context ends.
package lifecycle
