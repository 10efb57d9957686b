package codec_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"log"

	"github.com/ackproxy/ackproxy/codec"
)

// This example decodes a ShareAcknowledge request, turns its Rejects into Releases, and encodes it again.
func Example_editShareAcknowledge() {
	frame, _ := hex.DecodeString("00000043" + "004f000100000007000361707000" + "0267026d00000001" + // size, header, member
		"02" + "000102030405060708090a0b0c0d0e0f" + "0200000000" + // one topic, with partition 0
		"02" + "000000000000000a000000000000000c" + "0203" + "00000000") // Reject for the offsets 10 to 12

	// A broker also serves a Tolerated request, so a problem alone is no reason to skip one.
	header, bodyOffset, outcome, problem := codec.DecodeRequestHeader(frame, 0)
	if outcome == codec.Anomalous || header.APIKey != codec.KeyShareAcknowledge {
		log.Fatal("not a ShareAcknowledge request: ", problem)
	}
	var req codec.ShareAcknowledgeRequest
	outcome, problem = req.Decode(frame[bodyOffset:], bodyOffset, header.APIVersion)
	if outcome != codec.Exact && outcome != codec.Tolerated {
		log.Fatal(outcome, problem)
	}

	// An Array yields copies of its elements, so an edit builds new arrays.
	var topics codec.Array[codec.AckTopic]
	for topic := range req.Topics.All() {
		var partitions codec.Array[codec.AckPartition]
		for partition := range topic.Partitions.All() {
			partition.Batches = releaseRejects(partition.Batches)
			partitions.Append(partition)
		}
		topic.Partitions = partitions
		topics.Append(topic)
	}
	req.Topics = topics

	edited := header.Append(make([]byte, 4)) // after the size, which SetSize fills in
	edited = req.Append(edited, header.APIVersion)
	codec.SetSize(edited)
	fmt.Printf("%d bytes that end with %x\n", len(frame), frame[len(frame)-5:])
	fmt.Printf("%d bytes that end with %x\n", len(edited), edited[len(edited)-5:])
	// Output:
	// 71 bytes that end with 0300000000
	// 71 bytes that end with 0200000000
}

func releaseRejects(batches codec.Array[codec.AckBatch]) (edited codec.Array[codec.AckBatch]) {
	const release, reject = 2, 3
	for batch := range batches.All() {
		batch.Types = bytes.ReplaceAll(batch.Types, []byte{reject}, []byte{release})
		edited.Append(batch)
	}
	return edited
}
