/** Parses and validates the tags of objects and buckets. This module is pure. */
import { elementsOf, textOf, type XmlElement, type XmlFields } from '../http/xml.js'
import { invalidArgument, S3Error } from './errors.js'

const TAG = /^[\p{L}\p{Z}\p{N}_.:/=+\-@]*$/u

interface TagLimit {
  max: number
  /** The wording that AWS uses for these tags in its error message. */
  name: string
}

const OBJECT_TAGS: TagLimit = { max: 10, name: 'Object tags' }
export const BUCKET_TAGS: TagLimit = { max: 50, name: 'Bucket tag count' }

/**
 * Parses object tags from an `x-amz-tagging` header, such as `a=1&b=2`.
 * @throws S3Error if the header is malformed or the tags are invalid
 */
export function tagsOfHeader(header: string): Map<string, string> {
  if (header === '') return new Map()
  const pairs = [...new URLSearchParams(header)]
  const keys = new Set(pairs.map(([key]) => key))
  if (keys.has('') || keys.size < pairs.length || /%(?![0-9a-f]{2})/i.test(header)) {
    throw invalidArgument(
      'x-amz-tagging',
      header,
      "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates.",
    )
  }
  return checked(pairs, OBJECT_TAGS)
}

/**
 * Parses the tags in a `Tagging` XML element.
 * @throws S3Error if it has no `TagSet`, or the tags are invalid
 */
export function tagsOfTagging(
  tagging: XmlElement | undefined,
  limit = OBJECT_TAGS,
): Map<string, string> {
  const [set] = elementsOf(tagging ?? {}, 'TagSet')
  if (set === undefined) throw new S3Error('MalformedXML')
  return tagsOfXml(set, limit)
}

/**
 * Parses the tags in an XML element that has one `Tag` child per tag.
 * @throws S3Error if there are too many tags, or one is invalid or duplicated
 */
export function tagsOfXml(list: XmlElement, limit: TagLimit): Map<string, string> {
  const pairs = elementsOf(list, 'Tag').map((tag) => {
    return [textOf(tag, 'Key') ?? '', textOf(tag, 'Value') ?? ''] as const
  })
  return checked(pairs, limit)
}

/** Converts tags to the contents of a `Tagging` XML element. */
export function taggingOf(tags: Iterable<readonly [string, string]>): XmlFields {
  return { TagSet: { Tag: [...tags].map(([Key, Value]) => ({ Key, Value })) } }
}

function checked(
  pairs: readonly (readonly [string, string])[],
  { max, name }: TagLimit,
): Map<string, string> {
  if (pairs.length > max) throw new S3Error('BadRequest', `${name} cannot be greater than ${max}`)
  const tags = new Map<string, string>()
  for (const [key, value] of pairs) {
    const invalid = (why: string) => new S3Error('InvalidTag', why, { fields: { TagKey: key } })
    if (tags.has(key)) throw invalid('Cannot provide multiple Tags with the same key')
    if (key === '' || key.length > 128 || !TAG.test(key)) {
      throw invalid('The TagKey you have provided is invalid')
    }
    if (value.length > 256 || !TAG.test(value)) {
      throw invalid('The TagValue you have provided is invalid')
    }
    tags.set(key, value)
  }
  return tags
}
