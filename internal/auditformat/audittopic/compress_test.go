package audittopic

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestCompress(t *testing.T) {
	lines := bytes.Repeat([]byte(`{"v":1,"type":"share.ack"}`), 10_000)
	packed, codec := compressor{}.Compress(new(bytes.Buffer), lines)
	if got, err := kgo.DefaultDecompressor().Decompress(packed, codec); !bytes.Equal(got, lines) ||
		len(packed) > len(lines)/10 {
		t.Errorf("%d bytes compressed to %d and decompressed to %d (%v), want a tenth or less, and then the original",
			len(lines), len(packed), len(got), err)
	}
}
