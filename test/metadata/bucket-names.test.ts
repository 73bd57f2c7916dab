import { expect, test } from 'vitest'
import { namesInPath, pathOfNames } from '../../src/metadata/namespace/bucket-names.js'

test.each([
  [['photos', 'cat.jpg'], '/photos/cat.jpg'],
  [['s3://photos', 'a//b/'], 's3://photos/a//b/'],
  [['s3://photos', '/'], 's3://photos//'],
  [['s3://photos'], 's3://photos'],
  [['s3:', 'photos'], '/s3:/photos'],
])('the path of %j maps back to the same names', (names, path) => {
  expect(pathOfNames(names)).toBe(path)
  expect(namesInPath(path)).toEqual(names)
})
