package certs

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"strings"
)

// keywords are the attribute types that Java writes by name (RFC 2253). All others appear as
// numbers.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.9": "STREET",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Subject returns the name of a certificate's owner as Java writes it, because ACLs contain such
// names. The most specific part comes first. pkix.Name cannot be used: it changes the order, and
// knows other keywords.
func Subject(c *x509.Certificate) string { return nameText(c.RawSubject) }

// Issuer returns the name of the CA that has signed the certificate.
func Issuer(c *x509.Certificate) string { return nameText(c.RawIssuer) }

// nameText formats a DER-encoded name. It returns "" if the name is damaged, which x509 has excluded.
func nameText(der []byte) string {
	var parts []asn1.RawValue
	if rest, err := asn1.Unmarshal(der, &parts); err != nil || len(rest) > 0 {
		return ""
	}
	var b strings.Builder
	for i := len(parts) - 1; i >= 0; i-- {
		if b.Len() > 0 {
			b.WriteByte(',')
		}
		for n, rest := 0, parts[i].Bytes; len(rest) > 0; n++ {
			var a struct {
				Type  asn1.ObjectIdentifier
				Value asn1.RawValue
			}
			var err error
			if rest, err = asn1.Unmarshal(rest, &a); err != nil {
				return ""
			}
			if n > 0 {
				b.WriteByte('+')
			}
			writeAttribute(&b, a.Type.String(), a.Value)
		}
	}
	return b.String()
}

func writeAttribute(b *strings.Builder, kind string, v asn1.RawValue) {
	text, ok := stringValue(v)
	keyword := keywords[kind]
	if keyword == "" || !ok {
		keyword = cmp.Or(keyword, kind)
		b.WriteString(keyword + "=#" + hex.EncodeToString(v.FullBytes))
		return
	}
	b.WriteString(keyword + "=")
	// Blanks at both ends are escaped.
	first := len(text) - len(strings.TrimLeft(text, " \r"))
	last := len(strings.TrimRight(text, " \r"))
	for i, r := range text {
		switch {
		case r == 0:
			b.WriteString(`\00`)
			continue
		case i < first, i >= last, strings.ContainsRune(`,=+<>#;"\`, r):
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
}

// stringValue returns a value that is a string. Java writes all others as numbers, and takes the bytes
// of each kind of string for UTF-8.
func stringValue(v asn1.RawValue) (string, bool) {
	switch v.Tag {
	case asn1.TagPrintableString, asn1.TagUTF8String, asn1.TagIA5String, asn1.TagGeneralString, asn1.TagT61String, asn1.TagBMPString:
		return string([]rune(string(v.Bytes))), v.Class == asn1.ClassUniversal
	}
	return "", false
}
