package s3

import (
	"context"
	"path"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Some servers and policies accept only prefixes that end with a slash. So each request names a whole
// folder, and this file selects the names.

// foldersPerPage is about the number of segments whose objects fill a page of a list.
const foldersPerPage = 8

// A listing is the question of a request for a list.
type listing struct {
	folder   string
	shallow  bool   // the folders in it are named, without their objects
	pageSize *int32 // nil: that of the server, usually 1000
}

// List needs one request for each 1000 objects. For a prefix that is not a folder, it first lists the
// entries of the folder around it.
func (s *Store) List(ctx context.Context, prefix string, f func(objstore.Object) error) error {
	if err := objstore.CheckPrefix(prefix); err != nil {
		return err
	}
	folder, start := path.Split(prefix)
	if start == "" {
		return s.eachEntry(ctx, listing{folder: folder}, f, nil)
	}
	selected := func(o objstore.Object) error {
		if !strings.HasPrefix(o.Name, prefix) {
			return nil
		}
		return f(o)
	}
	var matching []string
	folders := 0
	err := s.eachEntry(ctx, listing{folder: folder, shallow: true}, selected, func(name string) {
		folders++
		if strings.HasPrefix(name, start) {
			matching = append(matching, name)
		}
	})
	if err != nil {
		return err
	}
	if len(matching) > 1 && len(matching)*foldersPerPage > folders { // one list of everything needs fewer requests
		return s.eachEntry(ctx, listing{folder: folder}, func(o objstore.Object) error {
			if !strings.Contains(o.Name[len(folder):], "/") {
				return nil // the first list had it
			}
			return selected(o)
		}, nil)
	}
	for _, name := range matching {
		if err := s.eachEntry(ctx, listing{folder: folder + name + "/"}, f, nil); err != nil {
			return err
		}
	}
	return nil
}

// ListSingly lists a folder with one object in each page. It lets a probe try the requests for
// further pages.
func (s *Store) ListSingly(ctx context.Context, folder string, f func(objstore.Object) error) error {
	return s.eachEntry(ctx, listing{folder: folder, pageSize: new(int32(1))}, f, nil)
}

// Folders implements objstore.FolderLister.
func (s *Store) Folders(ctx context.Context, folder string) (names []string, err error) {
	if err := objstore.CheckPrefix(folder); err != nil {
		return nil, err
	}
	skip := func(objstore.Object) error { return nil }
	err = s.eachEntry(ctx, listing{folder: folder, shallow: true}, skip, func(name string) { names = append(names, name) })
	return names, err
}

// eachEntry reads all pages of a list. onFolder gets names without slashes, only in a shallow list.
func (s *Store) eachEntry(ctx context.Context, l listing, onObject func(objstore.Object) error, onFolder func(name string)) error {
	in := &sdk.ListObjectsV2Input{Bucket: &s.options.Bucket, Prefix: new(s.prefix + l.folder), MaxKeys: l.pageSize}
	if l.shallow {
		in.Delimiter = new("/")
	}
	for {
		page, err := s.readPage(ctx, l.folder, in)
		if err != nil {
			return err
		}
		for _, o := range page.Contents {
			// Other tools make objects with names such as "folder/", which no method accepts.
			rest, ok := strings.CutPrefix(aws.ToString(o.Key), *in.Prefix)
			if !ok || objstore.CheckName(l.folder+rest) != nil {
				continue
			}
			object := objstore.Object{Name: l.folder + rest, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified),
				StorageClass: string(o.StorageClass)}
			if err := onObject(object); err != nil {
				return err
			}
		}
		for _, p := range page.CommonPrefixes {
			name, ok := strings.CutPrefix(aws.ToString(p.Prefix), *in.Prefix)
			name = strings.TrimSuffix(name, "/")
			if ok && l.shallow && objstore.CheckName(name) == nil {
				onFolder(name)
			}
		}
		if !aws.ToBool(page.IsTruncated) {
			return nil
		}
		in.ContinuationToken = page.NextContinuationToken
	}
}

func (s *Store) readPage(ctx context.Context, folder string, in *sdk.ListObjectsV2Input) (page *sdk.ListObjectsV2Output, err error) {
	err = s.request(ctx, "list", folder, func(address func(*sdk.Options)) (err error) {
		page, err = s.client.ListObjectsV2(ctx, in, address)
		if errorCode(err) == "NoSuchKey" {
			return errBucketInEndpoint
		}
		if err != nil {
			return err
		}
		// A list that ends early must not look complete, and one that stands still must end.
		next := aws.ToString(page.NextContinuationToken)
		standsStill := aws.ToBool(page.IsTruncated) && (next == "" || next == aws.ToString(in.ContinuationToken))
		if standsStill || (page.IsTruncated == nil && page.Name == nil) {
			return errNotS3
		}
		return nil
	})
	return page, err
}
