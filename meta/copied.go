package meta

// ProducerIDDistance is the distance of a copied cluster's producer ids from the largest known id
// of its source.
const ProducerIDDistance = 1 << 32

// SkipProducerIDsOfSource returns the records for the first start on a copy of another cluster,
// which has topics and has never had a broker. The copy of an earlier release has reserved only the
// ids that it has seen in batches.
func SkipProducerIDsOfSource(im *Image) []Record {
	if im.BrokerCount() > 0 || im.TopicCount() == 0 || im.NextProducerID() >= ProducerIDDistance {
		return nil
	}
	return []Record{ProducerIDsRecord{Broker: -1, BrokerEpoch: -1, Next: im.NextProducerID() + ProducerIDDistance}}
}
