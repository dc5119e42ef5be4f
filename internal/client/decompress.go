package client

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/wire/record"
)

// decompressor also reads lz4 in message format 0, whose frames have a wrong header checksum. The
// decompressor of franz-go refuses them. Topics from Kafka before 0.10 can have such batches.
type decompressor struct{ kgo.Decompressor }

func newDecompressor() kgo.Decompressor { return decompressor{kgo.DefaultDecompressor()} }

func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	out, err := d.Decompressor.Decompress(src, codec)
	if err != nil && codec == kgo.CodecLz4 {
		if mended, ok := record.MendLZ4(src); ok {
			return d.Decompressor.Decompress(mended, codec)
		}
	}
	return out, err
}
