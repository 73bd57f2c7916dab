/**
 * Handles virtual-hosted-style URLs, which put the bucket in the host name:
 * `photos.s3.example.org/cat.jpg`. These requests are rejected if their domain is not configured,
 * because treating them as path-style would change an object in a different bucket.
 */
import { isIPv4 } from 'node:net'
import { LRUCache } from 'lru-cache'
import { BUCKET_NAME } from '../../drive/index.js'
import { canSee } from '../access/principal.js'
import type { HttpCall } from '../http/http.js'
import { S3Error } from './errors.js'
import type { S3Request } from './request.js'

export interface VirtualHostsInit {
  /** Domains whose subdomains are interpreted as bucket names. */
  domains: readonly string[]
  /** Host names of this machine, without ports. */
  ownNames: readonly string[]
}

/** One possible interpretation of a host name as `bucket.domain`. */
interface Reading {
  bucket: string
  domain: string
}

/** The interpretation of a request's `Host` header. */
interface Meaning {
  /**
   * The bucket that the host specifies. It is empty for a configured domain itself, and undefined
   * for a host outside all configured domains.
   */
  bucket: string | undefined
  isOwnName: boolean
  /**
   * The possible `bucket.domain` splits of the host. The list is empty if the settings already
   * determine what the host means.
   */
  readings: readonly Reading[]
}

/** Maximum number of cached host names. Most nodes are reached under only a few names. */
const KNOWN_HOSTS_MAX = 64

/**
 * Extracts buckets from host names, and detects virtual-hosted-style requests to domains that are
 * not configured.
 */
export class VirtualHosts {
  readonly #known = new LRUCache<string, Meaning>({ max: KNOWN_HOSTS_MAX })
  readonly #domains: readonly string[]
  readonly #ownNames: readonly string[]

  constructor({ domains, ownNames }: VirtualHostsInit) {
    this.#domains = domains.map((domain) => domain.toLowerCase())
    this.#ownNames = ownNames.map((name) => name.toLowerCase())
  }

  /** Returns the path of the request in path style (`/bucket/key`), still percent-encoded. */
  pathOf(http: HttpCall): string {
    const { bucket } = this.#meaningOf(http)
    return bucket ? `/${bucket}${http.path}` : http.path
  }

  /** Checks whether the host name is a bucket under one of the configured domains. */
  isBucketHost(http: HttpCall): boolean {
    const { bucket, isOwnName } = this.#meaningOf(http)
    return Boolean(bucket) && !isOwnName
  }

  /**
   * Checks whether the host name might start with a bucket name. If not, {@link checkBucket} can be
   * skipped.
   */
  mayBeBucketHost(http: HttpCall): boolean {
    return this.#meaningOf(http).readings.length > 0
  }

  /**
   * Returns an error if the host is a bucket name followed by an IPv4 address or one of this
   * machine's names, and that domain is not configured.
   */
  refusalOf(http: HttpCall): S3Error | undefined {
    const found = this.#meaningOf(http).readings.find(
      ({ domain }) => isIPv4(domain) || this.#ownNames.includes(domain),
    )
    return found && unknownDomain(found)
  }

  /**
   * Rejects a request that looks like a virtual-hosted-style request to a domain that is not
   * configured.
   * @throws S3Error if an unknown host starts with the name of an existing bucket, but the path
   *   specifies a different one
   */
  async checkBucket({ http, buckets, bucket, call }: S3Request): Promise<void> {
    for (const reading of this.#meaningOf(http).readings) {
      if (reading.bucket === bucket) continue
      // A linearizable read would slow down every request whose host name contains a dot.
      const options = { ...call.options, stale: true }
      const isKnown = canSee(call.principal, `/${reading.bucket}`)
        ? (await buckets.find(reading.bucket, options)) !== undefined
        : (await buckets.public.rights(reading.bucket, options)).isPublic
      if (isKnown) throw unknownDomain(reading)
    }
  }

  /**
   * Returns the bucket in a host name under a configured domain. The longest matching domain wins.
   */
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

/**
 * Returns the lower-case host name without its port, or an empty string if it is an IPv6 address or
 * not a valid DNS name.
 */
function hostOf(address: string): string {
  return /^([\w.-]{1,253}?)\.?(?::\d*)?$/.exec(address.toLowerCase())?.[1] ?? ''
}

/**
 * Returns every way to split a host into a bucket and a domain. Any dot is a candidate, because
 * bucket names may contain dots.
 */
function splits(host: string): Reading[] {
  return [...host.matchAll(/\./g)].map(({ index }) => ({
    bucket: host.slice(0, index),
    domain: host.slice(index + 1),
  }))
}

function unknownDomain({ bucket, domain }: Reading): S3Error {
  return new S3Error(
    'InvalidRequest',
    `The host ${bucket}.${domain} seems to refer to the bucket ${bucket}, but virtual-hosted addresses are not set up for ${domain}. Switch the client to path-style addresses, or add ${domain} to the s3.domains setting. If ${bucket}.${domain} is the name of the node, add that instead.`,
  )
}
