//go:build !linux

package dev

import (
	"os"
	"syscall"
)

// Only Linux lets a process adopt orphans. Elsewhere the guard kills just the command itself.

func ownProgram() (string, error) { return os.Executable() }

func adoptOrphans() {}

func prepareCommand(*syscall.SysProcAttr) {}

func children() []int { return nil }
