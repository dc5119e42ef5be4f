package record

import "io"

// Decompress appends the content of src to dst. src is compressed like the records of a batch,
// which is also the form of the metrics in PushTelemetry. Decompress stops and reports tooLarge
// when the content has more than maxRaw bytes. maxRaw must be above 0.
func Decompress(dst []byte, codec Codec, src []byte, maxRaw int64) (content []byte, tooLarge bool, err error) {
	if codec == None {
		if int64(len(src)) > maxRaw {
			return dst, true, nil
		}
		return append(dst, src...), false, nil
	}
	d := openInflater(codec, src, Limits{MaxRaw: maxRaw})
	defer d.close()
	for window := d.next(); window != nil; window = d.next() {
		dst = append(dst, window...)
	}
	if tooLarge = d.err == errRawTooLarge || d.err == errWideFrame; tooLarge || d.err == io.EOF {
		return dst, tooLarge, nil
	}
	return dst, false, d.err
}
