package meta

// Records returns the records that create the image from an empty one. Equal images give the same
// records in the same order.
func (im *Image) Records() (rs []Record) {
	im.eachRecord(func(r Record) { rs = append(rs, r) })
	return rs
}
