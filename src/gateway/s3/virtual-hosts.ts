/**
 * Virtual-hosted addresses name the bucket in the host: `photos.s3.example.org/cat.jpg`. Read as a path-style address,
 * such a request would change an object of another bucket. So it is refused if its domain isn't set.
 */
import { isIPv4 } from 'node:net'
import { LRUCache } from 'lru-cache'
import { BUCKET_NAME } from '../../drive/index.js'
import { canSee } from '../access/principal.js'
import type { HttpCall } from '../http/http.js'
import { S3Error } from './errors.js'
import type { S3Request } from './request.js'

export interface VirtualHostsInit {
  /** A name below one of these is a bucket. */
  domains: readonly string[]
  /** The names of this machine, without ports. */
  ownNames: readonly string[]
}

/** One way to read a host as `bucket.domain`. */
interface Reading {
  bucket: string
  domain: string
}

/** What the header `host` of a request means. */
interface Meaning {
  /** Empty for a domain itself, and undefined outside of all domains. */
  bucket: string | undefined
  isOwnName: boolean
  /** The buckets that it may mean. None if the settings say what it means. */
  readings: readonly Reading[]
}

/** Most nodes are reached by a few names. */
const KNOWN_HOSTS_MAX = 64

export class VirtualHosts {
  readonly #known = new LRUCache<string, Meaning>({ max: KNOWN_HOSTS_MAX })
  readonly #domains: readonly string[]
  readonly #ownNames: readonly string[]

  constructor({ domains, ownNames }: VirtualHostsInit) {
    this.#domains = domains.map((domain) => domain.toLowerCase())
    this.#ownNames = ownNames.map((name) => name.toLowerCase())
  }

  /** Returns the path of the request in path style: `/bucket/key`, percent-encoded. */
  pathOf(http: HttpCall): string {
    const { bucket } = this.#meaningOf(http)
    return bucket ? `/${bucket}${http.path}` : http.path
  }

  /** Whether the host is a bucket below one of the domains. */
  namesBucket(http: HttpCall): boolean {
    const { bucket, isOwnName } = this.#meaningOf(http)
    return Boolean(bucket) && !isOwnName
  }

  /** If not, {@link checkBucket} has nothing to check. */
  mayNameBucket(http: HttpCall): boolean {
    return this.#meaningOf(http).readings.length > 0
  }

  /** Returns the error for a request whose host is a bucket's name before a name or address of this machine. */
  refusalOf(http: HttpCall): S3Error | undefined {
    const found = this.#meaningOf(http).readings.find(
      ({ domain }) => isIPv4(domain) || this.#ownNames.includes(domain),
    )
    return found && unknownDomain(found)
  }

  /** @throws S3Error if an unknown host begins with the name of an existing bucket, and the path names another one */
  async checkBucket({ http, buckets, bucket, call }: S3Request): Promise<void> {
    for (const reading of this.#meaningOf(http).readings) {
      if (reading.bucket === bucket) continue
      // A linearizable read would slow down each request to a host with a dot.
      const options = { ...call.options, stale: true }
      const isKnown = canSee(call.principal, `/${reading.bucket}`)
        ? (await buckets.find(reading.bucket, options)) !== undefined
        : (await buckets.public.rights(reading.bucket, options)).isPublic
      if (isKnown) throw unknownDomain(reading)
    }
  }

  /** The longest domain counts. */
  #bucketIn(host: string): string | undefined {
    if (this.#domains.includes(host)) return ''
    return splits(host).find(({ domain }) => this.#domains.includes(domain))?.bucket
  }

  #meaningOf({ request: { headers } }: HttpCall): Meaning {
    const address = `${headers[':authority'] ?? headers.host ?? ''}`
    const known = this.#known.get(address)
    if (known !== undefined) return known
    const host = hostOf(address)
    const bucket = this.#bucketIn(host)
    const isOwnName = this.#ownNames.includes(host)
    const isSettled = isOwnName || isIPv4(host) || bucket !== undefined
    const readings = isSettled ? [] : splits(host).filter((each) => BUCKET_NAME.test(each.bucket))
    const meaning = { bucket, isOwnName, readings }
    this.#known.set(address, meaning)
    return meaning
  }
}

/** The host without its port. Empty if it is an IPv6 address, or no DNS name. */
function hostOf(address: string): string {
  return /^([\w.-]{1,253}?)\.?(?::\d*)?$/.exec(address.toLowerCase())?.[1] ?? ''
}

/** Splits at each dot, because the name of a bucket may contain dots. */
function splits(host: string): Reading[] {
  return [...host.matchAll(/\./g)].map(({ index }) => ({
    bucket: host.slice(0, index),
    domain: host.slice(index + 1),
  }))
}

function unknownDomain({ bucket, domain }: Reading): S3Error {
  return new S3Error(
    'InvalidRequest',
    `The host ${bucket}.${domain} seems to name the bucket ${bucket}, but virtual-hosted addresses are not set up for ${domain}. Switch the client to path-style addresses, or add ${domain} to the setting s3.domains. If ${bucket}.${domain} is the name of the node, add that instead.`,
  )
}
