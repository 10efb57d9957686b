// Package decode is the command "ackproxy decode", which prints Kafka frames field by field. Start with decoder.
package decode

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/decode/capture"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
)

// decodeOptions has the flags of decode.
type decodeOptions struct {
	hex                string
	request, response  bool
	apiKey, apiVersion int16
	txnKey             int16
	payloads           bool
	format             cli.OutputFormat
}

// New returns the command.
func New() *cobra.Command {
	var o decodeOptions
	cmd := &cobra.Command{
		Use:   "decode [FILE]",
		Short: "Decode Kafka frames, field by field",
		Long: `Decode Kafka frames and show every field of the share-group APIs: ShareFetch, ShareAcknowledge and
TxnShareAcknowledge, and of AddRaftVoter. For other APIs, only the header is shown.

The input is a FILE or standard input. It can be a capture (pcap or pcapng), hex text, base64 or raw
frames; decode finds out which. In a capture, requests and responses are matched. Other input is
taken as requests, unless you add --response. TLS cannot be decoded, and SASL bytes are never shown.

Hex text may be a dump of xxd, hexdump, od, Wireshark or Netty, or bytes with 0x, \x or colons.

Each frame gets one of these results:
  exact      decoded completely
  tolerated  a broker accepts the frame, although it does not encode back to the same bytes
  anomalous  a broker would close the connection
  opaque     not decoded: another API, or an unknown version

Exit codes:
  0  no frame is anomalous
  1  a frame is anomalous, or the input could not be read
  2  the command line is wrong`,
		Example: `  ackproxy decode --hex 0000001c004f00010000000700056170702d3100036731036d31ffffffff0100
  ackproxy decode --response --api-key 79 --api-version 2 response.bin
  tcpdump -i any -w - port 9092 | ackproxy decode -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.checkFlags(cmd, args); err != nil {
				return err
			}
			return o.run(cmd, args)
		},
	}

	f := cmd.Flags()
	f.StringVar(&o.hex, "hex", "", "decode this `HEX` text instead of a file")
	f.BoolVar(&o.request, "request", false, "the input has requests (default)")
	f.BoolVar(&o.response, "response", false, "the input has responses; add --api-key and --api-version")
	f.Int16Var(&o.apiKey, "api-key", 0, "API `KEY` of the corresponding request")
	f.Int16Var(&o.apiVersion, "api-version", 0, "API `VERSION` of the corresponding request")
	f.Int16Var(&o.txnKey, "txn-api-key", 0,
		"API `KEY` of TxnShareAcknowledge (KIP-1289), which no Kafka release has yet; 80 means AddRaftVoter unless you set it here")
	f.BoolVar(&o.payloads, "payloads", false, "show the bytes of the records")
	o.format.Flag(cmd)
	return cmd
}

func (o *decodeOptions) checkFlags(cmd *cobra.Command, args []string) error {
	given := cmd.Flags().Changed
	switch {
	case o.request && o.response:
		return cli.UsageErrorf("--request and --response cannot be used together")
	case o.response && !(given("api-key") && given("api-version")):
		return cli.UsageErrorf("--response needs --api-key and --api-version")
	case !o.response && (given("api-key") || given("api-version")):
		return cli.UsageErrorf("--api-key and --api-version work only with --response")
	case given("hex") && len(args) > 0:
		return cli.UsageErrorf("--hex and a file cannot be used together")
	}

	if given("txn-api-key") {
		var k config.APIKey
		if err := k.UnmarshalText(fmt.Append(nil, o.txnKey)); err != nil {
			return cli.UsageErrorf("--txn-api-key: %w", err)
		}
	}
	return nil
}

func (o *decodeOptions) run(cmd *cobra.Command, args []string) error {
	in := cmd.InOrStdin()
	switch {
	case cmd.Flags().Changed("hex"):
		b, err := parseHexText(o.hex)
		if err != nil || len(b) == 0 {
			return cli.UsageErrorf("--hex: write an even number of hex digits")
		}
		in = bytes.NewReader([]byte(hex.EncodeToString(b)))
	case len(args) > 0 && args[0] != "-":
		f, err := os.Open(args[0])
		if err != nil {
			return cli.Failed(err)
		}
		defer f.Close()
		in = f
	}

	d := newDecoder(o, cmd.OutOrStdout())
	err := d.decodeInput(bufio.NewReaderSize(in, 1<<16))
	if flushErr := d.out.Flush(); err == nil && flushErr != nil {
		err = cli.Failed(flushErr)
	}
	if err == nil && d.anomalous > 0 {
		err = &cli.ExitError{Status: cli.StatusNo}
	}
	return err
}

// decoder decodes the input and prints one object for each frame.
type decoder struct {
	options        *decodeOptions
	out            *bufio.Writer
	printed        int
	anomalous      int
	flushEachFrame bool // flush after each frame, because the input may be a pipe that stays open
}

func newDecoder(o *decodeOptions, out io.Writer) *decoder {
	return &decoder{options: o, out: bufio.NewWriterSize(out, 1<<16)}
}

func (d *decoder) decodeInput(in *bufio.Reader) error {
	if head, _ := in.Peek(4); capture.IsCapture(head) {
		if d.options.request || d.options.response {
			return cli.UsageErrorf("a capture has both directions: remove --request and --response")
		}
		d.flushEachFrame = true
		return d.decodeCapture(in)
	}

	all, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if err != nil {
		return cli.Failed(err)
	}

	raw, err := decodeIfHexOrBase64(all)
	if err != nil {
		return cli.Failed(err)
	}
	return d.decodeFrames(raw)
}

// decodeFrames decodes consecutive frames of one direction.
func (d *decoder) decodeFrames(raw []byte) error {
	s := newSession(d.options.txnKey)
	s.fixed = &pendingRequest{key: d.options.apiKey, version: d.options.apiVersion, txnKey: d.options.txnKey}
	kind := codec.Request
	if d.options.response {
		kind = codec.Response
	}

	var split frameSplitter
	split.push(raw)
	for p := range split.remainingFrames() {
		if err := d.printFrame(s.decodeFrame(kind, p)); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) printFrame(o decodedFrame) error {
	d.printed++
	if o.Outcome == codec.Anomalous {
		d.anomalous++
	}
	if d.options.format == cli.FormatJSON {
		d.out.Write(o.jsonLine(d.options.payloads))
	} else {
		textPrinter{out: d.out, frame: &o, payloads: d.options.payloads}.printFrame(d.printed)
	}

	if d.flushEachFrame {
		if err := d.out.Flush(); err != nil {
			return cli.Failed(err)
		}
	}
	return nil
}
