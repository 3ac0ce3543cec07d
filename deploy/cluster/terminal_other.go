//go:build !linux

package main

// takeTerminal does nothing on this platform, so Ctrl-C also reaches a parent make.
func takeTerminal() (restore func()) { return func() {} }
