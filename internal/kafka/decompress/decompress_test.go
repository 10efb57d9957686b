package decompress

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestBound checks batches of exactly the maximum size, and with one more byte.
func TestBound(t *testing.T) {
	zeros := make([]byte, 1<<20)
	for number, codec := range map[int16]kgo.CompressionCodec{
		None:   kgo.NoCompression(),
		Gzip:   kgo.GzipCompression(),
		Snappy: kgo.SnappyCompression(),
		Lz4:    kgo.Lz4Compression(),
		Zstd:   kgo.ZstdCompression(),
	} {
		packed := zeros
		if number != None {
			c, err := kgo.DefaultCompressor(codec)
			if err != nil {
				t.Fatal(err)
			}
			var kind kgo.CompressionCodecType
			if packed, kind = c.Compress(new(bytes.Buffer), zeros); int16(kind) != number {
				t.Fatalf("codec: got %v, want %d", kind, number)
			}
		}

		enough, tight := New(1<<20), New(1<<20-1)
		for range 2 { // decoders are reused, also after an error
			if got, err := enough.Records(packed, number); err != nil || !bytes.Equal(got, zeros) {
				t.Errorf("codec %d at the limit: got %d bytes, %v, want the original", number, len(got), err)
			}
			if got, err := tight.Records(packed, number); number != None && !errors.Is(err, ErrTooLarge) {
				t.Errorf("codec %d above the limit: got %d bytes, %v, want ErrTooLarge", number, len(got), err)
			}
		}
	}
}

// TestJavaSnappy checks Java's format. The limit applies to all blocks together.
func TestJavaSnappy(t *testing.T) {
	framed := append(bytes.Clone(xerialMagic), 0, 0, 0, 1, 0, 0, 0, 1)
	for _, part := range []string{"one ", "two"} {
		block := s2.EncodeSnappy(nil, []byte(part))
		framed = append(binary.BigEndian.AppendUint32(framed, uint32(len(block))), block...)
	}

	if got, err := New(7).Records(framed, Snappy); err != nil || string(got) != "one two" {
		t.Errorf("Records: got %q, %v, want \"one two\"", got, err)
	}
	if _, err := New(6).Records(framed, Snappy); !errors.Is(err, ErrTooLarge) {
		t.Errorf("Records above the limit: got %v, want ErrTooLarge", err)
	}
	if _, err := New(7).Records(framed[:len(framed)-1], Snappy); err == nil {
		t.Error("Records of truncated input succeeded, want an error")
	}
}
