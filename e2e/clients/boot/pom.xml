<?xml version="1.0" encoding="UTF-8"?>
<!-- Spring Boot's two starters for AMQP 1.0, with RabbitMQ's Java client. scripts/clients.sh fetches what is named here. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.1</version>
    <relativePath/>
  </parent>
  <groupId>polylog</groupId>
  <artifactId>boot-clients</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-amqp</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-amqp-rabbitmq</artifactId>
    </dependency>
  </dependencies>
</project>
