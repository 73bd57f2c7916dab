// A peer built on go-libp2p and written from docs/internals/formats.md and protos/ alone. It handles
// files of up to 256 MiB with the default chunking.
//
//	go-peer get BOOTSTRAP CID FILE   finds a provider in the DHT, fetches the file, prints the provider
//	go-peer serve BOOTSTRAP FILE     announces the file, prints its CID, and serves it until killed
//	go-peer probe NODE               tries libp2p's standard protocols, prints the results as JSON
package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p"
	dht "github.com/libp2p/go-libp2p-kad-dht"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	autonat "github.com/libp2p/go-libp2p/p2p/host/autonat/pb"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	circuit "github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/pb"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/multiformats/go-multibase"
	"github.com/multiformats/go-multihash"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	chunkProtocol = "/dps/chunk/1.0.0"
	manifestCodec = 0x50
	chunkSize     = 256 << 10
	maxHeaderSize = 64 << 10
	maxBodySize   = 4 << 20
	timeout       = 60 * time.Second

	kindRequest = 1
	kindReply   = 2
	kindError   = 5
)

func main() {
	log.SetFlags(log.Lshortfile)
	args := os.Args[1:]
	require(len(args) >= 2, "usage: see main.go")
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	h := must(libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0")))
	defer h.Close()
	node := *must(peer.AddrInfoFromString(args[1]))
	switch {
	case args[0] == "get" && len(args) == 4:
		get(ctx, h, node, must(cid.Decode(args[2])), args[3])
	case args[0] == "serve" && len(args) == 3:
		serve(ctx, h, node, args[2])
	case args[0] == "probe" && len(args) == 2:
		probe(ctx, h, node)
	default:
		log.Fatal("usage: see main.go")
	}
}

// join enters the DHT as a client, so that only the nodes can answer queries for its records.
func join(ctx context.Context, h host.Host, bootstrap peer.AddrInfo) *dht.IpfsDHT {
	kad := must(dht.New(h, dht.ProtocolPrefix("/dps"), dht.Mode(dht.ModeClient)))
	check(h.Connect(ctx, bootstrap))
	for kad.RoutingTable().Size() == 0 {
		require(ctx.Err() == nil, "the bootstrap node did not enter the routing table")
		time.Sleep(10 * time.Millisecond)
	}
	return kad
}

func get(ctx context.Context, h host.Host, bootstrap peer.AddrInfo, root cid.Cid, path string) {
	kad := join(ctx, h, bootstrap)
	provider, found := <-kad.FindProvidersAsync(ctx, dhtKey(root), 1)
	for !found { // The announcement may still be in progress.
		require(ctx.Err() == nil, "no provider of %s", root)
		time.Sleep(200 * time.Millisecond)
		provider, found = <-kad.FindProvidersAsync(ctx, dhtKey(root), 1)
	}
	check(h.Connect(ctx, provider))
	s := open(ctx, h, provider.ID, chunkProtocol)
	defer s.Close()

	file := parse(parse(find(s, root.Hash()[2:])).bytes(1)) // Manifest.file
	require(file.number(1) == 0, "the manifest is not a leaf")
	chunks := retrieve(s, 2, file.blobs[6])
	sizes := file.numbers[7]
	require(slices.EqualFunc(chunks, sizes, func(chunk []byte, size uint64) bool {
		return uint64(len(chunk)) == size
	}), "wrong chunk sizes")
	content := bytes.Join(chunks, nil)
	require(uint64(len(content)) == file.number(3), "wrong file size")
	require(bytes.Equal(digest(content), file.bytes(2)), "wrong file hash")
	check(os.WriteFile(path, content, 0o644))
	fmt.Println(provider.ID)
}

func discoveryKey(sum []byte) []byte {
	return slices.Concat(sum[:4], digest(slices.Concat([]byte("dps-discovery-key:"), sum))[4:])
}

// dhtKey wraps the discovery key in a CID, of which the DHT sends only the multihash.
func dhtKey(root cid.Cid) cid.Cid {
	key := discoveryKey(root.Hash()[2:])
	return cid.NewCidV1(cid.Raw, must(multihash.Encode(key, multihash.SHA2_256)))
}

func proof(sum []byte, side string, caller, provider peer.ID) []byte {
	mac := hmac.New(sha256.New, sum)
	fmt.Fprintf(mac, "dps-proof:%s:%s:%s", side, caller, provider)
	return mac.Sum(nil)
}

// find fetches a block without revealing its digest, and checks that the provider knows it.
func find(s network.Stream, sum []byte) []byte {
	caller, provider := s.Conn().LocalPeer(), s.Conn().RemotePeer()
	request := message{}.bytes(1, discoveryKey(sum)).bytes(2, proof(sum, "request", caller, provider)).
		number(3, maxBodySize)
	check(writeFrame(s, message{}.number(1, kindRequest).number(2, 1).bytes(3, []byte("find")).
		number(4, uint64(timeout.Milliseconds())).bytes(7, request), nil))
	header, body, err := readFrame(s)
	check(err)
	require(header.number(1) == kindReply, "the call failed: %q", header.bytes(8))
	require(hmac.Equal(parse(header.bytes(7)).bytes(1), proof(sum, "reply", caller, provider)), "wrong proof")
	require(bytes.Equal(digest(body), sum), "the block has the wrong hash")
	return body
}

// retrieve fetches and verifies blocks. It pipelines the requests, so that the replies fill yamux's
// window.
func retrieve(s network.Stream, firstCall uint64, cids [][]byte) [][]byte {
	go func() {
		for i, id := range cids {
			request := message{}.bytes(1, id[4:]).number(2, maxBodySize)
			header := message{}.number(1, kindRequest).number(2, firstCall+uint64(i)).
				bytes(3, []byte("retrieve")).number(4, uint64(timeout.Milliseconds())).bytes(7, request)
			check(writeFrame(s, header, nil))
		}
	}()
	blocks := make([][]byte, len(cids))
	for range cids {
		header, body, err := readFrame(s)
		check(err)
		require(header.number(1) == kindReply, "the call failed: %q", header.bytes(8))
		i := header.number(2) - firstCall // Replies may come in any order.
		require(bytes.Equal(digest(body), cids[i][4:]), "block %d has the wrong hash", i)
		blocks[i] = body
	}
	return blocks
}

func serve(ctx context.Context, h host.Host, bootstrap peer.AddrInfo, path string) {
	blocks := blockStore{}
	root := blocks.addFile(must(os.ReadFile(path)))
	h.SetStreamHandler(chunkProtocol, blocks.handle)
	check(join(ctx, h, bootstrap).Provide(ctx, dhtKey(root), true))
	fmt.Println(must(root.StringOfBase(multibase.Base58BTC)))
	select {}
}

// blockStore maps digests to chunks and manifests.
type blockStore map[string][]byte

func (blocks blockStore) add(codec uint64, block []byte) cid.Cid {
	sum := digest(block)
	blocks[string(sum)] = block
	return cid.NewCidV1(codec, must(multihash.Encode(sum, multihash.SHA2_256)))
}

// addFile stores the chunks and the canonical manifest of a file, and returns its CID.
func (blocks blockStore) addFile(content []byte) cid.Cid {
	require(len(content) <= 256<<20, "the file needs a second chunk size")
	file := message{}.bytes(2, digest(content)).number(3, uint64(len(content)))
	if len(content) > 0 {
		step := message{}.number(2, chunkSize)
		file = file.bytes(4, message{}.bytes(1, message{}.bytes(1, step))) // chunking.fixed.steps
	}
	var sizes message
	for chunk := range slices.Chunk(content, chunkSize) {
		file = file.bytes(6, blocks.add(cid.Raw, chunk).Bytes())
		sizes = sizes.number(7, uint64(len(chunk)))
	}
	return blocks.add(manifestCodec, message{}.bytes(1, append(file, sizes...)))
}

// handle answers the calls of one stream in order. It ignores cancellations.
func (blocks blockStore) handle(s network.Stream) {
	defer s.Close()
	for {
		call, _, err := readFrame(s)
		if err != nil {
			return
		}
		if call.number(1) != kindRequest {
			continue
		}
		payload, body, code := blocks.answer(s.Conn(), string(call.bytes(3)), parse(call.bytes(7)))
		header := message{}.number(1, kindReply).number(2, call.number(2)).bytes(7, payload)
		if code != "" {
			failure := message{}.bytes(1, []byte(code))
			header = message{}.number(1, kindError).number(2, call.number(2)).bytes(8, failure)
		}
		if writeFrame(s, header, body) != nil {
			return
		}
	}
}

// answer returns the reply to a call, or an error code.
func (blocks blockStore) answer(conn network.Conn, method string, request fields) (payload message, body []byte, code string) {
	switch method {
	case "find":
		caller, provider := conn.RemotePeer(), conn.LocalPeer()
		for text, block := range blocks {
			sum := []byte(text)
			if !bytes.Equal(discoveryKey(sum), request.bytes(1)) ||
				!hmac.Equal(proof(sum, "request", caller, provider), request.bytes(2)) {
				continue
			}
			if uint64(len(block)) <= request.number(3) {
				body = block
			}
			return message{}.bytes(1, proof(sum, "reply", caller, provider)), body, ""
		}
		return nil, nil, "NOT_FOUND"
	case "has":
		digests := slices.Collect(slices.Chunk(request.bytes(1), sha256.Size))
		present := make([]byte, (len(digests)+7)/8)
		for i, sum := range digests {
			if blocks[string(sum)] != nil {
				present[i/8] |= 1 << (i % 8)
			}
		}
		return message{}.bytes(1, present), nil, ""
	case "retrieve":
		block, found := blocks[string(request.bytes(1))]
		if !found {
			return nil, nil, "NOT_FOUND"
		}
		if uint64(len(block)) > request.number(2) {
			return nil, nil, "RESOURCE_EXHAUSTED"
		}
		return nil, block, ""
	}
	return nil, nil, "UNIMPLEMENTED"
}

func probe(ctx context.Context, h host.Host, node peer.AddrInfo) {
	events := must(h.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted)))
	check(h.Connect(ctx, node))
	var identified event.EvtPeerIdentificationCompleted
	select {
	case e := <-events.Out():
		identified = e.(event.EvtPeerIdentificationCompleted)
	case <-ctx.Done():
		log.Fatal("identify did not complete")
	}
	events.Close()

	// Ping sends on a single stream until it is cancelled.
	pingCtx, stopPings := context.WithCancel(ctx)
	results, pings := ping.Ping(pingCtx, h, node.ID), 0
	for ; pings < 5; pings++ {
		result, ok := <-results
		require(ok && result.Error == nil, "ping %d failed: %v", pings+1, result.Error)
	}
	stopPings()

	// A reset would have the status CONNECTION_FAILED.
	var refusal client.ReservationError
	_, err := client.Reserve(ctx, h, node)
	require(errors.As(err, &refusal), "the reservation was not refused: %v", err)

	// go-libp2p's clients for these requests don't expose the status, so only its messages are used.
	self := &circuit.Peer{Id: []byte(h.ID())}
	var hop circuit.HopMessage
	exchange(open(ctx, h, node.ID, "/libp2p/circuit/relay/0.2.0/hop"),
		&circuit.HopMessage{Type: circuit.HopMessage_CONNECT.Enum(), Peer: self}, &hop)
	var stop circuit.StopMessage
	exchange(open(ctx, h, node.ID, "/libp2p/circuit/relay/0.2.0/stop"),
		&circuit.StopMessage{Type: circuit.StopMessage_CONNECT.Enum(), Peer: self}, &stop)
	var nat autonat.Message
	target := &autonat.Message_PeerInfo{Id: self.Id, Addrs: [][]byte{h.Addrs()[0].Bytes()}}
	exchange(open(ctx, h, node.ID, "/libp2p/autonat/1.0.0"),
		&autonat.Message{Type: autonat.Message_DIAL.Enum(), Dial: &autonat.Message_Dial{Peer: target}}, &nat)

	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"agent":        identified.AgentVersion,
		"protocols":    identified.Protocols,
		"listenAddrs":  identified.ListenAddrs,
		"observedAddr": identified.ObservedAddr,
		"localAddr":    identified.Conn.LocalMultiaddr(),
		"pings":        pings,
		"reserve":      refusal.Status.String(),
		"hop":          hop.GetStatus().String(),
		"stop":         stop.GetStatus().String(),
		"autonat":      nat.GetDialResponse().GetStatus().String(),
	}))
}

// exchange sends one length-prefixed message, reads the response, and closes the stream.
func exchange(s network.Stream, request, response proto.Message) {
	defer s.Close()
	check(pbio.NewDelimitedWriter(s).WriteMsg(request))
	err := pbio.NewDelimitedReader(s, 4096).ReadMsg(response)
	require(err == nil, "%s: %v", s.Protocol(), err)
}

func open(ctx context.Context, h host.Host, to peer.ID, id protocol.ID) network.Stream {
	s := must(h.NewStream(ctx, to, id))
	check(s.SetDeadline(time.Now().Add(timeout)))
	return s
}

func writeFrame(w io.Writer, header message, body []byte) error {
	sizes := binary.BigEndian.AppendUint32(nil, uint32(len(header)))
	sizes = binary.BigEndian.AppendUint32(sizes, uint32(len(body)))
	_, err := w.Write(slices.Concat(sizes, header, body))
	return err
}

func readFrame(r io.Reader) (header fields, body []byte, err error) {
	var sizes struct{ Header, Body uint32 }
	if err := binary.Read(r, binary.BigEndian, &sizes); err != nil {
		return fields{}, nil, err
	}
	require(sizes.Header > 0 && sizes.Header <= maxHeaderSize && sizes.Body <= maxBodySize,
		"invalid frame sizes: %+v", sizes)
	frame := make([]byte, sizes.Header+sizes.Body)
	if _, err := io.ReadFull(r, frame); err != nil {
		return fields{}, nil, err
	}
	return parse(frame[:sizes.Header]), frame[sizes.Header:], nil
}

// message is an encoded protobuf message. Its methods append a field, unless it has the default value.
type message []byte

func (m message) number(field protowire.Number, value uint64) message {
	if value == 0 {
		return m
	}
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func (m message) bytes(field protowire.Number, value []byte) message {
	if len(value) == 0 {
		return m
	}
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// fields is a decoded protobuf message, with all values of each field.
type fields struct {
	numbers map[protowire.Number][]uint64
	blobs   map[protowire.Number][][]byte
}

func (f fields) number(field protowire.Number) uint64 { return last(f.numbers[field]) }
func (f fields) bytes(field protowire.Number) []byte  { return last(f.blobs[field]) }

func parse(data []byte) fields {
	f := fields{map[protowire.Number][]uint64{}, map[protowire.Number][][]byte{}}
	for len(data) > 0 {
		field, kind, size := protowire.ConsumeField(data)
		check(protowire.ParseError(size))
		_, _, tagSize := protowire.ConsumeTag(data)
		switch kind {
		case protowire.VarintType:
			value, _ := protowire.ConsumeVarint(data[tagSize:])
			f.numbers[field] = append(f.numbers[field], value)
		case protowire.BytesType:
			value, _ := protowire.ConsumeBytes(data[tagSize:])
			f.blobs[field] = append(f.blobs[field], value)
		}
		data = data[size:]
	}
	return f
}

func last[T any](values []T) (value T) {
	if len(values) > 0 {
		value = values[len(values)-1]
	}
	return value
}

func digest(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// These helpers end the program on a failure, and log the line of their caller.

func must[T any](value T, err error) T {
	if err != nil {
		fail(err.Error())
	}
	return value
}

func check(err error) {
	if err != nil {
		fail(err.Error())
	}
}

func require(ok bool, format string, args ...any) {
	if !ok {
		fail(fmt.Sprintf(format, args...))
	}
}

func fail(reason string) {
	log.Output(3, reason)
	os.Exit(1)
}
