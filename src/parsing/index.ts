/**
 * Reads the formats in which strangers write to several modules: XML and IP addresses.
 *
 * Goals: one reader for each format, which is a kept library with our limits around it.
 * Non-goals: formats that only one module reads, and the messages of `protos/`.
 */
export { isLoopback, networkOf, parseIp } from './ip.js'
export { parseXmlTree, type XmlTag } from './xml.js'
