/** Reads and checks the tags of objects and buckets. Pure. */
import { elementsOf, textOf, type XmlElement, type XmlFields } from '../http/xml.js'
import { invalidArgument, S3Error } from './errors.js'

const TAG = /^[\p{L}\p{Z}\p{N}_.:/=+\-@]*$/u

interface TagLimit {
  max: number
  /** How AWS calls the tags in its error. */
  name: string
}

const OBJECT_TAGS: TagLimit = { max: 10, name: 'Object tags' }
export const BUCKET_TAGS: TagLimit = { max: 50, name: 'Bucket tag count' }

/** Parses `a=1&b=2`. @throws S3Error */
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

/** @param tagging the element `Tagging` @throws S3Error */
export function tagsOfTagging(
  tagging: XmlElement | undefined,
  limit = OBJECT_TAGS,
): Map<string, string> {
  const [set] = elementsOf(tagging ?? {}, 'TagSet')
  if (set === undefined) throw new S3Error('MalformedXML')
  return tagsOfXml(set, limit)
}

/** @param list contains an element `Tag` for each tag @throws S3Error */
export function tagsOfXml(list: XmlElement, limit: TagLimit): Map<string, string> {
  const pairs = elementsOf(list, 'Tag').map((tag) => {
    return [textOf(tag, 'Key') ?? '', textOf(tag, 'Value') ?? ''] as const
  })
  return checked(pairs, limit)
}

/** The fields of the element `Tagging`. */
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
