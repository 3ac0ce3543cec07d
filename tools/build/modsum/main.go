// Modsum prints the two lines of go.sum for a module in a git repository, as the go command will compute them once
// the module is published. Go leaves some files out of a module, such as symbolic links, and adds the repository's
// LICENSE.
//
// Usage:
//
//	modsum REPOSITORY TREE DIRECTORY MODULE VERSION
//
// REPOSITORY is the directory that contains .git, TREE is a commit or a tree in it, and DIRECTORY is where the module
// is in that tree.
package main

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"os"

	"golang.org/x/mod/module"
	"golang.org/x/mod/sumdb/dirhash"
	modzip "golang.org/x/mod/zip"
)

func main() {
	if len(os.Args) != 6 {
		fmt.Fprintln(os.Stderr, "usage: modsum REPOSITORY TREE DIRECTORY MODULE VERSION")
		os.Exit(2)
	}
	m := module.Version{Path: os.Args[4], Version: os.Args[5]}
	if err := printSums(os.Args[1], os.Args[2], os.Args[3], m); err != nil {
		fmt.Fprintln(os.Stderr, "modsum:", err)
		os.Exit(1)
	}
}

func printSums(repository, tree, dir string, m module.Version) error {
	var data bytes.Buffer
	if err := modzip.CreateFromVCS(&data, m, repository, tree, dir); err != nil {
		return err
	}
	archive, err := zip.NewReader(bytes.NewReader(data.Bytes()), int64(data.Len()))
	if err != nil {
		return err
	}
	var names []string
	for _, file := range archive.File {
		names = append(names, file.Name)
	}
	open := func(name string) (io.ReadCloser, error) { return archive.Open(name) }
	filesSum, err := dirhash.Hash1(names, open)
	if err != nil {
		return err
	}
	goModSum, err := dirhash.Hash1([]string{"go.mod"}, func(name string) (io.ReadCloser, error) {
		return open(m.String() + "/" + name)
	})
	if err != nil {
		return err
	}
	_, err = fmt.Printf("%[1]s %[2]s %[3]s\n%[1]s %[2]s/go.mod %[4]s\n", m.Path, m.Version, filesSum, goModSum)
	return err
}
