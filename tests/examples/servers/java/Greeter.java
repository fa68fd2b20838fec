package greeter;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Boot application that takes seconds to listen, and shuts down gracefully. */
@SpringBootApplication(proxyBeanMethods = false)
@RestController
public class Greeter {
  @GetMapping("/")
  String greet() {
    return "fine\n";
  }

  public static void main(String[] arguments) throws InterruptedException {
    // This stands for a real application's start. On a fast machine, Spring Boot alone listens within a second.
    Thread.sleep(2500);
    SpringApplication.run(Greeter.class, arguments);
  }
}
