package kerberos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// keys has the usable keys of one principal from a keytab. It is immutable and not empty.
type keys struct {
	principal principal
	entries   []keytab.Entry // the highest version comes first
}

// parseKeytab returns the keys of a principal. A principal without a name stands for the first one
// of the file. A principal without a realm has the default realm, or any realm if there is none.
func parseKeytab(path string, content []byte, want principal, defaultRealm string) (*keys, error) {
	var file keytab.Keytab
	if !decodes(file.Unmarshal, content) || len(file.Entries) == 0 {
		return nil, fmt.Errorf("%s is not a keytab, or is empty or incomplete; check it with klist -k", path)
	}
	ownerOf := func(e keytab.Entry) principal {
		return principal{Names: e.Principal.Components, Realm: e.Principal.Realm}
	}
	if want.IsZero() {
		want = ownerOf(file.Entries[0])
	}
	k := &keys{principal: principal{Names: want.Names, Realm: cmp.Or(want.Realm, defaultRealm)}}
	var others, weak []string
	for _, e := range file.Entries {
		owner := ownerOf(e)
		if k.principal.Realm == "" && slices.Equal(owner.Names, want.Names) {
			k.principal = owner
		}
		switch {
		case owner.IsZero() || !owner.Equal(k.principal):
			others = append(others, quoted(owner))
		case isUsable(e.Key):
			k.entries = append(k.entries, e)
		default:
			weak = append(weak, typeName(e.Key.KeyType))
		}
	}
	switch {
	case len(k.entries) > 0:
		slices.SortStableFunc(k.entries, func(a, b keytab.Entry) int { return cmp.Compare(b.KVNO, a.KVNO) })
		return k, nil
	case len(weak) > 0:
		return nil, fmt.Errorf("the keytab %s has no AES key of %s, only the types %s; export AES keys", path, quoted(k.principal), listed(weak))
	}
	return nil, fmt.Errorf("the keytab %s has no key of %s, only keys of %s", path, quoted(k.principal), listed(others))
}

// listed joins the first few distinct texts.
func listed(texts []string) string {
	const most = 5
	var distinct []string
	for _, text := range texts {
		if !slices.Contains(distinct, text) {
			if len(distinct) == most {
				return strings.Join(distinct, ", ") + " and more"
			}
			distinct = append(distinct, text)
		}
	}
	return strings.Join(distinct, ", ")
}

// decrypt tries the key with the version that the data names, and then the other keys of its type.
// Keytabs for Active Directory often have the right key under a wrong version.
func (k *keys) decrypt(data types.EncryptedData, usage uint32) (plain []byte, ok bool) {
	for _, sameVersion := range []bool{true, false} {
		for _, e := range k.entries {
			if (e.KVNO == uint32(data.KVNO)) == sameVersion {
				if plain, ok = decrypt(data, e.Key, usage); ok {
					return plain, true
				}
			}
		}
	}
	return nil, false
}

// whyNoKey says why decrypt has failed. The text continues "is encrypted with".
func (k *keys) whyNoKey(data types.EncryptedData) string {
	var versions, etypes []string
	for _, e := range k.entries {
		versions = append(versions, fmt.Sprint(e.KVNO))
		if data.KVNO == 0 || e.KVNO == uint32(data.KVNO) {
			etypes = append(etypes, typeName(e.Key.KeyType))
		}
	}
	switch {
	case keySize(data.EType) == 0:
		return fmt.Sprintf("the type %s, and only AES is supported; enable AES for this principal in the KDC", typeName(data.EType))
	case etypes == nil && uint32(data.KVNO) < k.entries[0].KVNO:
		return fmt.Sprintf("key version %d, but the keytab has version %s; keep old keys in the keytab until their tickets end", data.KVNO, listed(versions))
	case etypes == nil:
		return fmt.Sprintf("key version %d, but the keytab has version %s; export the current key into the keytab", data.KVNO, listed(versions))
	case !slices.Contains(etypes, typeName(data.EType)):
		return fmt.Sprintf("the type %s, but the keytab has only %s; export all keys into the keytab", typeName(data.EType), listed(etypes))
	}
	return "another key than the one in the keytab; the keytab is outdated, or comes from another KDC"
}

// newest returns the key with the highest version of a type.
func (k *keys) newest(etype int32) (key types.EncryptionKey, ok bool) {
	if at := slices.IndexFunc(k.entries, func(e keytab.Entry) bool { return e.Key.KeyType == etype }); at >= 0 {
		return k.entries[at].Key, true
	}
	return key, false
}
