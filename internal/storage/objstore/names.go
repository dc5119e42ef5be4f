package objstore

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// tempPrefix begins the name of a file that a directory store is writing.
const tempPrefix = ".millrace-put-"

// CheckName returns an error unless every store can have an object of this name below its root.
func CheckName(name string) error {
	if !validName(name) {
		return &Error{Problem: fmt.Sprintf("%q is not a name of an object", name), Remedy: nameRemedy}
	}
	return nil
}

// CheckPrefix returns an error unless a name can begin with prefix.
func CheckPrefix(prefix string) error {
	if !validName(prefix + "x") {
		return &Error{Problem: fmt.Sprintf("%q is not the beginning of a name of an object", prefix), Remedy: nameRemedy}
	}
	return nil
}

const nameRemedy = `use UTF-8 without control characters, and no part that is empty, "." or ".."`

func validName(name string) bool {
	return fs.ValidPath(name) && name != "." && !strings.ContainsFunc(name, unicode.IsControl) && !strings.Contains(name, tempPrefix)
}

// A FolderLister is a Store that finds folders without listing their objects.
type FolderLister interface {
	// Folders has the arguments and the results of the function Folders, in any order.
	Folders(ctx context.Context, folder string) ([]string, error)
}

// Folders returns the sorted names of the folders directly in a folder, without slashes. folder is
// "" or ends with a slash. A folder in the result may have no objects.
func Folders(ctx context.Context, s Store, folder string) ([]string, error) {
	if l, ok := s.(FolderLister); ok {
		names, err := l.Folders(ctx, folder)
		slices.Sort(names)
		return slices.Compact(names), err
	}
	found := map[string]bool{}
	err := s.List(ctx, folder, func(o Object) error {
		if name, _, ok := strings.Cut(o.Name[len(folder):], "/"); ok {
			found[name] = true
		}
		return nil
	})
	return slices.Sorted(maps.Keys(found)), err
}
