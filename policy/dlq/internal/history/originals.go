package history

import (
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// originalsHeader is TOPIC TOPIC-ID PARTITION OFFSETS, with spaces between the fields.
const originalsHeader = "ackproxy.originals"

// MaxOffsetsBytes keeps an entry far below the smallest limits of topics.
const MaxOffsetsBytes = 512

// Originals names the records whose copies an entry of the kind Copies has. The zero value names none.
type Originals struct {
	Topic, TopicID string
	Partition      int32

	// offsets has a number for each copy, with commas between them: the offset of its original, minus the one before.
	offsets string
	last    int64
}

// Append adds the original of the next copy.
func (o *Originals) Append(offset int64) {
	if o.offsets != "" {
		o.offsets += ","
	}
	o.offsets += strconv.FormatInt(offset-o.last, 10)
	o.last = offset
}

// IsFull reports whether the next copy needs a new entry.
func (o *Originals) IsFull() bool { return len(o.offsets) >= MaxOffsetsBytes }

// ParseOffsets returns the offset of each copy's original. It ends at the first number that is wrong.
func (o *Originals) ParseOffsets() (offsets []int64) {
	var offset int64
	for text := range strings.SplitSeq(o.offsets, ",") {
		difference, err := strconv.ParseInt(text, 10, 64)
		offset += difference
		if err != nil || offset < 0 || offset > ranges.Max {
			break
		}
		offsets = append(offsets, offset)
	}
	return offsets
}

func (o *Originals) format() string {
	return strings.Join([]string{o.Topic, o.TopicID, strconv.Itoa(int(o.Partition)), o.offsets}, " ")
}

func parseOriginals(text string) Originals {
	if text == "" {
		return Originals{}
	}
	fields := strings.Split(text, " ")
	if len(fields) != 4 {
		return Originals{}
	}
	partition, err := strconv.ParseInt(fields[2], 10, 32)
	if err != nil {
		return Originals{}
	}
	return Originals{Topic: fields[0], TopicID: fields[1], Partition: int32(partition), offsets: fields[3]}
}
