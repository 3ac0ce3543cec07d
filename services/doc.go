// Package services is the root of the libraries shared by all Holdfast services. These libraries
// must not import a service; the rules in imports_test.go enforce that.
package services
