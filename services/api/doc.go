// Package api describes etcd's API for the services and commands: the table of methods, the credentials of a call, keys
// and key ranges, and the two things that Holdfast carries in etcd's own messages, fences and undo labels.
package api
