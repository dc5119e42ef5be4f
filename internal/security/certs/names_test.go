package certs

import (
	"encoding/hex"
	"testing"
)

// The names are those of Java's X500Principal.getName.
func TestNamesAreWrittenAsInJava(t *testing.T) {
	for _, test := range []struct{ der, want string }{
		{"3041310b3009060355040613025553310c300a060355040a0c034f726731153013060355040b0c0c536572766963655573657273310d300b06035504030c0444756b65", `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{"307231133011060a0992268993f22c6401191603636f6d31173015060a0992268993f22c64011916076578616d706c6531123010060a0992268993f22c6401010c027531310f300d06035504090c064d61696e2031310d300b06035504070c0448657265310e300c06035504080c055468657265", `ST=There,L=Here,STREET=Main 1,UID=u1,DC=example,DC=com`},
		{"3020311e301c06035504030c1520612c622b6322645c653c663e673b683d69236a20", `CN=\ a\,b\+c\"d\\e\<f\>g\;h\=i\#j\ `},
		{"301a310b300906035504030c022378310b3009060355040a0c022020", `O=\ \ ,CN=\#x`},
		{"3021311f301d06035504030c165a6fc3ab20c39c6e616c20e6bca2e5ad9720f09f9880", `CN=Zoë Ünal 漢字 😀`},
		{"3063310b3009060355040513023432310d300b06035504110c0431303030310b3009060355040c0c024472310a300806035504040c0178310a3008060355042a0c01793114301206092a864886f70d01090116056140622e63310a300806035504030c016e", `CN=n,1.2.840.113549.1.9.1=#16056140622e63,2.5.4.42=#0c0179,2.5.4.4=#0c0178,2.5.4.12=#0c024472,2.5.4.17=#0c0431303030,2.5.4.5=#13023432`},
		{"30223114300806035504030c01623008060355040b0c0161310a3008060355040a0c016f", `O=o,CN=b+OU=a`},
		{"302231143008060355040b0c0161300806035504030c0162310a3008060355040a0c016f", `O=o,OU=a+CN=b`},
		{"30133111300f06035504031e080042004d00506f22", `CN=\00B\00M\00Po\"`},
		{"3010310e300c0603550403140554363120e9", "CN=T61 \ufffd"},
		{"30123110300e06035504030c076100620a630d64", "CN=a\\00b\nc\rd"},
		{"300e310c300a06035504030c030d780d", "CN=\\\rx\\\r"},
		{"300b3109300706035504030c00", `CN=`},
		{"300f310d300b06035504031c0400000055", `CN=#1c0400000055`},
		{"30123110300e06035504031b0767656e6572616c", `CN=general`},
		{"300e310c300a06035504031203313233", `CN=#1203313233`},
		{"300d310b3009060355040303020001", `CN=#03020001`},
		{"3000", ``},
	} {
		der, err := hex.DecodeString(test.der)
		if err != nil {
			t.Fatal(err)
		}
		if got := nameText(der); got != test.want {
			t.Errorf("%s: got %q, want %q", test.der, got, test.want)
		}
	}
}

// The results are those of Apache Kafka 4.4. An error there is one at the start here, or no name.
func TestRulesNameClientsAsInKafka(t *testing.T) {
	for _, test := range []struct{ rules, subject, want string }{
		{`DEFAULT`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke`},
		{`RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `duke`},
		{`RULE:^CN=(.*?),.*$/$1/U,DEFAULT`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `DUKE`},
		{`RULE:.*/abc/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `abcabc`},
		{`RULE:.+/abc/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `abc`},
		{`RULE:^.*$/abc/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `abc`},
		{`RULE:CN=(.*?)/$1/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^CN=(.*?)$/$1/`, `CN=a`, `a`},
		{`RULE:^CN=([^,]*),OU=(.*?),.*$/$2-$1/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `ServiceUsers-Duke`},
		{`RULE:^CN=(.*?),.*$/$1@$2/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke@$2`},
		{`RULE:^CN=(.*?),.*$/$12/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke2`},
		{`RULE:^CN=.*$/$1/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{`RULE:^CN=(.*?),.*$/\$1/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `$1`},
		{`RULE:^CN=(.*?),.*$/a\/b/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `a/b`},
		{`RULE:^CN=a\/b$/x/`, `CN=a/b`, `x`},
		{`RULE:^cn=(.*)$/$1/,DEFAULT`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^x$/y/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{``, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{` , DEFAULT`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`DEFAULT,`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^CN=(.*?),.*$/$1/X`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{`RULE:^CN=(.*?),.*$/$1`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{`default`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{`RULE:^CN=(?<n>.*?),.*$/${n}/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke`},
		{`RULE:^CN=(.*?),.*$/$1/ , RULE:x/y/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke`},
		{`RULE:^CN=(.*?),.*$/a$/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `error`},
		{`RULE:(.)/$1$1/`, `ab`, `error`},
		{`RULE:(.)*/$1$1/`, `ab`, `bb`},
		{`RULE:[a-z]*/x/`, `ab`, `xx`},
		{`RULE:^CN=(.*?),.*$/$0/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^CN=(.*?),.*$/$10/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke0`},
		{`RULE:^CN=(.*?),.*$/$21/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `$21`},
		{`RULE:^CN=(.*?),.*$/$01/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `Duke`},
		{`DEFAULT,RULE:x/y/`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`},
		{`RULE:^CN=(.*?),.*$//`, `CN=Duke,OU=ServiceUsers,O=Org,C=US`, ``},
	} {
		got := "error"
		if rules, err := ParseRules(test.rules); err == nil {
			if name, ok := rules.Name(test.subject); ok {
				got = name
			}
		}
		if got != test.want {
			t.Errorf("%s: %s is %q, want %q", test.rules, test.subject, got, test.want)
		}
	}
	if _, err := ParseRules("RULE:(?=x)y/z/"); err == nil {
		t.Error("a pattern that cannot be used is accepted")
	}
}
