package certs

import (
	"errors"
	"os"
	"path/filepath"
)

// WriteSecret writes a file as a whole. Nobody else can read it before it has its mode.
func WriteSecret(path string, text []byte, mode os.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*") // the file has the mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error is reported
	}
	return err
}
