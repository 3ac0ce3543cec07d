// Package engine runs a hub.Core. A single goroutine owns the core, passes it input from the feed
// and the proxies, executes its effects, and runs catch-up work in between.
//
// Each proxy stream has its own queue. The engine goroutine fills it without blocking and the
// stream's sender drains it under credit-based flow control, so a slow proxy uses bounded memory
// and delays no other proxy.
//
// Engine implements the Hub service. A stream's registrations end with the stream, and Drain asks
// every proxy to leave. The caller must call Run; streams that arrive earlier wait for it.
package engine
