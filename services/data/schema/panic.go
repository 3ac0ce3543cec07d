package schema

import (
	"runtime"
	"strings"
)

// PanicShowsDamage reports whether a panic is one of the two ways in which a damaged page of a database
// shows: bbolt has panicked, or a read of the memory map has faulted (see debug.SetPanicOnFault). Any
// other panic is a bug, also if it comes from a function that bbolt has called.
//
// value is the result of recover. The deferred function that has recovered must make the call, because
// the origin of the panic is on the stack only until it returns.
func PanicShowsDamage(value any) bool {
	if _, fault := value.(interface{ Addr() uintptr }); fault {
		return true
	}
	text, _ := value.(string)
	if strings.HasSuffix(text, "tx closed") || strings.Contains(text, "managed tx") { // bbolt was used wrongly
		return false
	}
	return strings.HasPrefix(panicOrigin(), "go.etcd.io/bbolt")
}

// panicOrigin returns the name of the function that has caused the current panic, or of its nearest
// caller outside the standard library. If a deferred function has panicked again, the first panic counts.
func panicOrigin() (function string) {
	const depthMax = 512
	callers := make([]uintptr, depthMax)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for more, searching := true, false; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if frame.Function == "runtime.gopanic" {
			searching = true
		} else if searching && inModule(frame.Function) {
			function, searching = frame.Function, false
		}
	}
	return function
}

// inModule reports whether the import path of a function starts with a host name.
func inModule(function string) bool {
	host, _, found := strings.Cut(function, "/")
	return found && strings.Contains(host, ".")
}
