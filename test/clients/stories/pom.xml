<!-- Only names the libraries of Story.java. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>dps-node</groupId>
  <artifactId>story</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>software.amazon.awssdk</groupId>
      <artifactId>s3</artifactId>
      <version>RELEASE</version>
    </dependency>
  </dependencies>
</project>
