package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/s3"
)

// A Finding is the result of one step of Probe.
type Finding struct {
	Step string // put, get, list, checksum or delete
	Took time.Duration
	Err  error // nil if the step has succeeded; it has the remedy
	// Warning means that the store is usable in spite of Err.
	Warning bool
}

const (
	probeFolder = "probes/"
	// largeBytes is the size of a part of a segment. Proxies often have a lower limit.
	largeBytes = 8 << 20
	// replacePause is the time that some stores demand between two writes of one name.
	replacePause = time.Second
)

// prober has the state of Probe. Its folder has the object "small", and the object "large/part".
type prober struct {
	ctx      context.Context
	store    objstore.Store
	patience time.Duration
	folder   string
	objects  map[string][]byte // contents by name
}

// Probe tries each kind of request that servers and commands send, in the folder "probes". A request
// ends when no bytes have moved for the time patience. After a failed put it makes no further step.
func Probe(ctx context.Context, s objstore.Store, patience time.Duration) (findings []Finding) {
	p := &prober{ctx: ctx, store: s, patience: patience, folder: probeFolder + rand.Text() + "/", objects: map[string][]byte{}}
	step := func(name string, do func() error) *Finding {
		began := time.Now()
		err := do()
		findings = append(findings, Finding{Step: name, Took: time.Since(began), Err: err})
		return &findings[len(findings)-1]
	}
	if step("put", p.put).Err != nil {
		_ = p.deleteAll() // the failure of the put is the finding
		return findings
	}
	step("get", p.get)
	step("list", p.list)
	if remote, ok := s.(*s3.Store); ok {
		f := step("checksum", func() error { return checkChecksum(remote) })
		f.Warning = f.Err != nil
	}
	step("delete", p.delete)
	return findings
}

func (p *prober) watch(request func(context.Context) error) error {
	return objstore.Watch(p.ctx, p.store, p.patience, request)
}

func (p *prober) inconsistent(what string) error {
	return invalid("use a store that shows each write at once, without a cache in front of it", "%s %s", p.store, what)
}

func (p *prober) write(s objstore.Store, name string, data []byte) error {
	err := p.watch(func(ctx context.Context) error { return s.Put(ctx, name, data) })
	if err == nil {
		p.objects[name] = data
	}
	return err
}

// put writes an empty object and a large one, and replaces the first.
func (p *prober) put() error {
	small := p.folder + "small"
	if err := p.write(p.store, small, nil); err != nil {
		return p.suggestEncryption(small, err)
	}
	large := make([]byte, largeBytes)
	_, _ = rand.Read(large) // never fails (crypto/rand)
	if err := p.write(p.store, p.folder+"large/part", large); err != nil {
		return err
	}
	err := p.write(p.store, small, []byte(rand.Text()))
	if objstore.Temporary(err) && clock.Sleep(p.ctx, replacePause) == nil {
		err = p.write(p.store, small, []byte(rand.Text()))
	}
	return err
}

// suggestEncryption returns the error of a denied put, or a better one if the put succeeds with
// encryption. The response of a store does not say which rule of its policy was broken.
func (p *prober) suggestEncryption(name string, denial error) error {
	remote, isS3 := p.store.(*s3.Store)
	if e, ok := errors.AsType[*objstore.Error](denial); !isS3 || !ok || !e.Denied {
		return denial
	}
	for _, method := range []string{"AES256", "aws:kms"} {
		if p.write(remote.WithEncryption(method), name, nil) == nil {
			return invalid("set "+s3.EncryptionSetting+" to "+method, "%s accepts an object only with the server-side encryption %s", p.store, method)
		}
	}
	return denial
}

func (p *prober) read(name string) (data []byte, err error) {
	err = p.watch(func(ctx context.Context) (err error) {
		data, err = p.store.Get(ctx, name, nil, largeBytes)
		return err
	})
	return data, err
}

func (p *prober) get() error {
	for name, want := range p.objects {
		got, err := p.read(name)
		if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrTooLarge) || (err == nil && !bytes.Equal(got, want)) {
			return p.inconsistent("does not return an object that was just written")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// list tries a folder, the beginning of a name, several pages, and the folders in a folder.
func (p *prober) list() error {
	for _, prefix := range []string{p.folder, p.folder + "sm", p.folder + "la"} {
		if err := p.checkList(p.store.List, prefix); err != nil {
			return err
		}
	}
	if remote, ok := p.store.(*s3.Store); ok {
		if err := p.checkList(remote.ListSingly, p.folder); err != nil {
			return err
		}
	}
	return p.watch(func(ctx context.Context) error {
		folders, err := objstore.Folders(ctx, p.store, "") // a restore looks for clusters there
		if err == nil && !slices.Contains(folders, strings.TrimSuffix(probeFolder, "/")) {
			return p.inconsistent("does not list the folder of an object that was just written")
		}
		return err
	})
}

func (p *prober) checkList(list func(context.Context, string, func(objstore.Object) error) error, prefix string) error {
	missing := maps.Clone(p.objects)
	maps.DeleteFunc(missing, func(name string, _ []byte) bool { return !strings.HasPrefix(name, prefix) })
	err := p.watch(func(ctx context.Context) error {
		return list(ctx, prefix, func(o objstore.Object) error {
			if o.Size == int64(len(missing[o.Name])) {
				delete(missing, o.Name)
			}
			return nil
		})
	})
	if err == nil && len(missing) > 0 {
		return p.inconsistent("does not list an object that was just written")
	}
	return err
}

func checkChecksum(s *s3.Store) error {
	if s.ChecksUploads() {
		return nil
	}
	return invalid("leave out --bucket-checksum and millrace.bucket.checksum, so that both crc32c and md5 are tried",
		"%s accepts an object with a wrong checksum, so each upload is proven by its ETag or by a download", s)
}

func (p *prober) deleteAll() error {
	for name := range p.objects {
		if err := p.watch(func(ctx context.Context) error { return p.store.Delete(ctx, name) }); err != nil {
			return err
		}
	}
	return nil
}

// delete also reads and deletes objects that are missing.
func (p *prober) delete() error {
	if err := p.deleteAll(); err != nil {
		return err
	}
	for name := range p.objects {
		switch _, err := p.read(name); {
		case err == nil:
			return p.inconsistent("returns an object that was deleted")
		case !errors.Is(err, objstore.ErrNotFound):
			return err
		}
	}
	return p.deleteAll()
}
