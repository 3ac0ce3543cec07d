// Package undo tests `holdfast history`, `holdfast diff` and `holdfast undo`: on each shape of Holdfast in
// simulated time, and on etcd and the latest release as real processes.
package undo
