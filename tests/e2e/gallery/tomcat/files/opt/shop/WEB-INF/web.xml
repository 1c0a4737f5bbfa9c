<web-app xmlns="https://jakarta.ee/xml/ns/jakartaee" version="6.0">
  <!-- If the filter's class is missing, the application does not start, but Tomcat does. -->
  <filter>
    <filter-name>first</filter-name>
    <filter-class>${FILTER:-org.apache.catalina.filters.HttpHeaderSecurityFilter}</filter-class>
  </filter>
  <servlet>
    <servlet-name>page</servlet-name>
    <jsp-file>/page.jsp</jsp-file>
    <load-on-startup>1</load-on-startup>
  </servlet>
  <servlet-mapping>
    <servlet-name>page</servlet-name>
    <url-pattern></url-pattern>
    <url-pattern>/health</url-pattern>
    <url-pattern>/orders</url-pattern>
    <url-pattern>/report</url-pattern>
  </servlet-mapping>
</web-app>
