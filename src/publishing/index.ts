/**
 * Shares files and folders by CID: publishing, fetching, pinning, keeping copies on independent
 * peers, and IPFS interoperability.
 *
 * Goals: an `added` event means that the data is durable. Only public content is announced.
 *
 * Non-goals: paths (see drive), deciding what is garbage (see healing).
 *
 * @example
 * for await (const event of files.publishPaths([{ path: '/data', dev: '', ino: '' }], {})) …
 */
export { ClusterPins } from './cluster-pins.js'
export { type CopyOrder, decodeOrderOf, type PublicationName } from './copies/codec.js'
export { CopyKeeper, type CopyKeeperComponents } from './copies/keeper.js'
export {
  endOfName,
  type NameResolution,
  NameResolver,
  type ResolveNameOptions,
} from './copies/name-resolver.js'
export { SeenNames } from './copies/seen-names.js'
export { exposedPinsWorker } from './exposed-pins.js'
export { BitswapBlocks } from './ipfs/bitswap-blocks.js'
export { BitswapServer } from './ipfs/bitswap-server.js'
export { GatewayBlocks } from './ipfs/gateway-blocks.js'
export { ipfsAnnouncer } from './ipfs/ipfs-announcer.js'
export { IpfsContents, parseIpfsCid } from './ipfs/ipfs-contents.js'
export { type BlockSource, IpfsReader } from './ipfs/ipfs-reader.js'
export { OnlyHash } from './only-hash.js'
export { pinAnnouncer } from './pin-announcer.js'
export { pinExpiry } from './pin-expiry.js'
export { PinIntegrity } from './pin-integrity.js'
export { PrivacyGuard } from './privacy-guard.js'
export { type FilesComponents, FilesService } from './service.js'
