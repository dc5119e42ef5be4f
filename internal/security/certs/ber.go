package certs

import (
	"encoding/asn1"
	"errors"
	"math/bits"
)

var errDamaged = errors.New("it is damaged")

// unmarshal decodes ASN.1 in BER, which Bouncy Castle and browsers write and Java reads.
// encoding/asn1 reads only DER.
func unmarshal(ber []byte, to any) error {
	der, _, err := toDER(nil, ber, 0)
	if err != nil {
		return err
	}
	if _, err := asn1.Unmarshal(der, to); err != nil {
		return errDamaged // the error of encoding/asn1 describes Go types
	}
	return nil
}

const (
	berConstructed = 0x20
	berIndefinite  = 0x80 // stands in place of a length: the content ends with two zeros
	maxNesting     = 16
	// maxElements limits a list, because encoding/asn1 allocates all elements before it reads one.
	maxElements = 1 << 17
)

// toDER appends the first value of ber with definite lengths, and with each octet string in one
// piece. rest follows the value.
func toDER(dst, ber []byte, depth int) (der, rest []byte, err error) {
	if len(ber) < 2 || depth > maxNesting || ber[0]&0x1f == 0x1f {
		return nil, nil, errDamaged
	}
	tag, indefinite := ber[0], ber[1] == berIndefinite
	content := ber[2:]
	if !indefinite {
		if content, rest, err = cutContent(ber[1:]); err != nil {
			return nil, nil, err
		}
	}
	if tag&berConstructed == 0 {
		if indefinite {
			return nil, nil, errDamaged
		}
		return appendValue(dst, tag, content), rest, nil
	}
	var inner []byte
	for count := 0; indefinite || len(content) > 0; count++ {
		if indefinite && len(content) >= 2 && content[0] == 0 && content[1] == 0 {
			rest = content[2:]
			break
		}
		if count == maxElements {
			return nil, nil, errDamaged
		}
		if inner, content, err = toDER(inner, content, depth+1); err != nil {
			return nil, nil, err
		}
	}
	if tag == berConstructed|asn1.TagOctetString {
		tag = asn1.TagOctetString
		inner, err = joinPieces(inner)
	}
	return appendValue(dst, tag, inner), rest, err
}

// cutContent returns the content behind a definite length, and the bytes that follow it.
func cutContent(b []byte) (content, rest []byte, err error) {
	size, b := uint64(b[0]), b[1:]
	if digits := int(size) - berIndefinite; digits > 0 {
		if digits > 4 || digits > len(b) {
			return nil, nil, errDamaged
		}
		size = 0
		for _, digit := range b[:digits] {
			size = size<<8 | uint64(digit)
		}
		b = b[digits:]
	}
	if size > uint64(len(b)) {
		return nil, nil, errDamaged
	}
	return b[:size], b[size:], nil
}

// joinPieces returns the bytes of consecutive octet strings.
func joinPieces(der []byte) (whole []byte, err error) {
	for len(der) > 0 {
		var piece []byte
		if len(der) < 2 || der[0] != asn1.TagOctetString {
			return nil, errDamaged
		}
		if piece, der, err = cutContent(der[1:]); err != nil {
			return nil, err
		}
		whole = append(whole, piece...)
	}
	return whole, nil
}

func appendValue(dst []byte, tag byte, content []byte) []byte {
	size := len(content)
	if size < berIndefinite {
		return append(append(dst, tag, byte(size)), content...)
	}
	digits := (bits.Len(uint(size)) + 7) / 8
	dst = append(dst, tag, berIndefinite|byte(digits))
	for i := digits - 1; i >= 0; i-- {
		dst = append(dst, byte(size>>(8*i)))
	}
	return append(dst, content...)
}
