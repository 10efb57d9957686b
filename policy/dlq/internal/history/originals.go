package history

import (
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// originalsHeader is TOPIC TOPIC-ID PLACES, with spaces between the fields.
const originalsHeader = "ackproxy.originals"

// maxPlacesBytes keeps an entry far below the smallest limits of topics.
const maxPlacesBytes = 512

// Originals names the records whose copies an entry of the kind Copies has. The zero value names none.
type Originals struct {
	Topic, TopicID string

	// places has an item for each copy, with commas between them: the offset of its original, minus the one before.
	// PARTITION: precedes that if the partition differs from the one before. Both begin at 0.
	places string
	last   Place
}

// Place is where an original is in its topic.
type Place struct {
	Partition int32
	Offset    int64
}

// Append adds the original of the next copy.
func (o *Originals) Append(place Place) {
	if o.places != "" {
		o.places += ","
	}
	if place.Partition != o.last.Partition {
		o.places += strconv.Itoa(int(place.Partition)) + ":"
	}
	o.places += strconv.FormatInt(place.Offset-o.last.Offset, 10)
	o.last = place
}

// IsFull reports whether the next copy needs a new entry.
func (o *Originals) IsFull() bool { return len(o.places) >= maxPlacesBytes }

// ParsePlaces returns the place of each copy's original. It ends at the first item that is wrong.
func (o *Originals) ParsePlaces() (places []Place) {
	var place Place
	for item := range strings.SplitSeq(o.places, ",") {
		if partitionText, rest, hasPartition := strings.Cut(item, ":"); hasPartition {
			partition, err := strconv.ParseInt(partitionText, 10, 32)
			if err != nil {
				break
			}
			place.Partition = int32(partition)
			item = rest
		}

		difference, err := strconv.ParseInt(item, 10, 64)
		place.Offset += difference
		if err != nil || place.Offset < 0 || place.Offset > ranges.Max {
			break
		}
		places = append(places, place)
	}
	return places
}

func (o *Originals) format() string { return o.Topic + " " + o.TopicID + " " + o.places }

func parseOriginals(text string) Originals {
	if text == "" {
		return Originals{}
	}
	fields := strings.Split(text, " ")
	if len(fields) != 3 {
		return Originals{}
	}
	return Originals{Topic: fields[0], TopicID: fields[1], places: fields[2]}
}
