package config

// A cluster link fences a topic of its source with these two settings. A marker has 78 bytes and each
// gzip batch has more, so producers are refused while open transactions can still end.
const (
	FenceMaxMessageBytes = "78"
	FenceCompressionType = "gzip"
)
